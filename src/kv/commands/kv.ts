/** `raft kv` reads, writes and watches the key-value store. */

import { DEFRAGMENT_TIMEOUT_MS } from "../../client/kv/store-client.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "../../client/timeouts.ts";
import { STATE_MACHINES_WARNING } from "../../diagnostics/request-failures.ts";
import { inheritedFence } from "../../cli/cluster/inherited-cluster.ts";
import { type CommandClient, withClient } from "../../cli/cluster/with-client.ts";
import { defineRaftCommand } from "../../cli/command.ts";
import type { ExitCode } from "../../cli/exit-codes.ts";
import { clearStore } from "./clear.ts";
import { explainKvError } from "./failures.ts";
import { keepKey } from "./keep.ts";
import { defragment, deleteKeys, getKeys, putKey } from "./operations.ts";
import { showOrSetQuota } from "./quota.ts";
import { KV_ARGUMENTS, readKvRequest } from "./request.ts";
import { watchKeys } from "./watch.ts";
import { watchList } from "./watch-list.ts";
import { KV_FLAGS, IMPORT_TIMEOUT_MS } from "./options.ts";

const DASH_ADVICE =
  'To use a key or a value that starts with a dash, put "--" after all options and before the key.';

const ACTIONS = {
  get: getKeys,
  list: getKeys,
  watch: watchKeys,
  defrag: defragment,
};

/** The declaration of `raft kv`. */
export const kvCommand = defineRaftCommand({
  name: "kv",
  notes: [
    "`kv put KEY VALUE` stores a value. If VALUE is -, it stores the exact bytes of standard input, which must not be empty. A put without --ttl makes an expiring key permanent.",
    "With --keep, put renews the key three times per TTL, without a new revision, and writes it again if it is gone or differs. It waits through outages. When it is stopped, it deletes the key, unless another program has written it since the last renewal.",
    "`kv get KEY` prints the value and a newline. Control characters and binary data are escaped only on a terminal.",
    "`kv list [PREFIX]` prints one line per key: the key, a tab and the value, always escaped. On a terminal, list and watch shorten a large value.",
    "--start and --end take whole keys, with the prefix. If --limit cuts the list, a note on standard error gives the options that continue it at the same revision.",
    "With --offline, get and list read a backup or a stopped node, whose log may end with uncommitted writes. They load the whole store into memory. --revision then also reaches compacted revisions, as far back as the files go. If the key has been deleted, the error names the revision and the time of the deletion.",
    "`kv delete KEY` deletes a key. With --prefix, it asks for confirmation if the prefix is empty or is a single slash, or if it would delete the snapshots of all state machines.",
    "Under `raft lock`, put, delete and the import of a list take effect only while that lock is held. Otherwise they change nothing and exit with code 8.",
    "`kv watch KEY` prints one line per change: the revision, put or delete, the key and the new value, escaped and separated by tabs. It waits through outages, and exits with code 8 if it would miss a change.",
    "With --list, watch instead prints what list prints, at the start and whenever the keys or values differ, but at most ten times a second. Each list ends with an empty line, or with --json is one line.",
    "`kv quota [SIZE]` shows or changes the limit on the current keys, values and leases, from 8MB to 2GiB. If the store is nearly full, it says how to make room. A change needs the cluster key. Every node holds the whole store in memory.",
    "`kv export [PREFIX]` prints only the keys and values as JSON, sorted and with one field per line, for a file in Git. It leaves out the keys with a lease, and those below locks/ and snapshots/.",
    "`kv import FILE` writes the keys from the output of `kv export`, `kv list --json`, `consul kv export` or `etcdctl get -w json`, of up to 100 MB, and leaves all other keys. If FILE is -, it reads standard input. See `raft help kv keys-as-text`.",
    "`kv import FILE --sync PREFIX` prints the difference between the prefix and the list, and writes only that. It deletes the prefix's other keys, after confirmation, except for those that an export leaves out. Up to 128 changes are atomic. Exit code 0 means that the prefix equaled the list at one revision.",
    "The difference has values only on a terminal, with --show-values or with --json. Otherwise it has one line per key, with + to create, ~ to update or - to delete it.",
    "Without --sync, FILE can also come from `etcdctl snapshot save`. Then the store must have no keys, and the command needs the cluster key. See `raft help etcd move-from-etcd`.",
    "`kv defrag` writes a snapshot of the store now, so that the log before it can be trimmed. It needs the cluster key. The cluster also does this automatically.",
    `\`kv clear\` permanently deletes all keys, leases and history, after confirmation. ${STATE_MACHINES_WARNING} Revisions continue at a higher number. The command needs the cluster key, and works even if the store has stopped or the disks are full.`,
    "`kv clear` leaves the old writes in the log, where `raft log --all` shows them. See `raft help operations deleting-is-not-erasing`.",
    `${DASH_ADVICE} After "--", a VALUE of - is stored as it is, and standard input is not read.`,
  ],
  positionals: {
    usage: "put|get|list|delete|watch|... [ARGS]",
    min: 1,
    max: Infinity,
    choices: Object.keys(KV_ARGUMENTS),
    acceptsNegativeNumbers: true,
    dashAdvice: DASH_ADVICE,
  },
  args: KV_FLAGS,
  json: {
    shape: "{key, value, revision, createRevision, version, lease}",
    fields: [
      ["revision", "Revision that wrote the value; pass it to --if-revision"],
      ["createRevision", "Revision that created the key"],
      ["version", "Number of times that the key was written since then"],
      ["lease", "ID of the lease with which the key expires, as a string, or null"],
      ["keyBase64, valueBase64", "Replace a key or a value that is not valid UTF-8"],
      [
        "list, get --prefix",
        "Prints {revision, keys}: the store's revision and a list of such objects",
      ],
      [
        "next, nextBase64",
        "In a list that --limit has cut: the first key left out, for --start or --start-base64. next is absent if the key is not valid UTF-8",
      ],
      [
        "partial",
        "True in a list with a start or an end, which import --sync refuses; otherwise absent",
      ],
      ["watch", 'Adds type, which is "put" or "delete"; a delete has only key and revision'],
      ["put", "Prints {key, revision, lease}"],
      ["delete", "Prints {deleted, revision}, where deleted is the number of keys"],
      [
        "quota",
        "Prints {quotaBytes, dataBytes, historyBytes, leases, neededMemoryBytes, lowMemoryNodes}; leases is null if no node has reported it",
      ],
      [
        "import",
        "Prints {keys, skipped: {leased, locks, snapshots}, droppedFlags, transactions, revision} for a list, and {keys, leases, dataBytes, revision, oldestRevision} for a snapshot",
      ],
      [
        "import --sync",
        "Prints {created, updated, deleted, skipped, droppedFlags, transactions, revision, changes: [{type, key, value, previous: {value}}]}; type is create, update or delete, and revision is null if nothing was written",
      ],
      ["export", "Prints {keys: [{key, value}]} on several lines, also without --json"],
      ["defrag", "Prints {snapshot}, which is false if the store has never been used"],
      ["clear", "Prints {revision} of the empty store, which is null if it has never been used"],
      [
        "code",
        "In an error: its name, such as KEY_NOT_FOUND or COMPACTED; see `raft help kv failures`",
      ],
      ["current", "In the error of a failed condition: the key as get prints it, or null"],
      [
        "deleted, lastSeenRevision, heldRevisions",
        "In errors of --offline: the {revision, timeMs} of the key's deletion; if DIR lacks the deletion, its last revision that has the key; and the list of {from, to} that DIR holds",
      ],
    ],
  },
  subcommands: [
    {
      usage: "put KEY VALUE",
      summary: "Store a value",
      options: ["ttl", "keep", "if-absent", "if-value", "if-revision"],
    },
    {
      usage: "get KEY",
      summary: "Print a value",
      options: ["prefix", "revision", "offline", "raw"],
    },
    {
      usage: "list [PREFIX]",
      summary: "Print keys and their values",
      options: ["keys-only", "start", "start-base64", "end", "limit", "revision", "offline"],
    },
    {
      usage: "delete KEY",
      summary: "Delete a key",
      options: ["prefix", "if-value", "if-revision", "yes"],
    },
    {
      usage: "watch KEY",
      summary: "Print each change to a key",
      options: ["prefix", "list", "from", "count"],
    },
    { usage: "quota [SIZE]", summary: "Show or change the limit on the store's size" },
    { usage: "export [PREFIX]", summary: "Print keys and values as a file for import" },
    {
      usage: "import FILE",
      summary: "Load a list of keys, or a snapshot of etcd",
      options: ["sync", "dry-run", "show-values", "all-keys", "yes"],
    },
    { usage: "defrag", summary: "Write a snapshot of the store now" },
    {
      usage: "clear",
      summary: "Permanently delete all keys, leases and history",
      options: ["yes"],
    },
  ],
  commonOptions: ["json", "cluster"],
  examples: [
    ["kv put color blue", 'Store "blue" under the key "color"'],
    ["kv get color", "Print the value"],
    ["kv list app/ --keys-only", 'List only the keys that start with "app/", without values'],
    ["kv list app/ --start app/m --limit 100", 'List up to 100 of those keys, from "app/m" on'],
    ["kv watch --prefix app/", 'Print every change to the keys that start with "app/"'],
    ["kv delete color", 'Delete the key "color"'],
    ["kv put color red --if-value blue", "Change the value only if it is still blue"],
    ["kv put owner ana --if-absent --ttl 30s", "Create a key that expires, unless it exists"],
    ["kv put web/a lab-5:80 --ttl 10s --keep", "Register a service while this command runs"],
    ["kv watch --prefix web/ --list", "Print all registered services after each change"],
    ["kv put app/logo - < logo.png", "Store the contents of a file"],
    ["kv get color --offline /mnt/nas/raft", "Read the value from a backup"],
    ["kv delete --prefix app/", 'Delete all keys that start with "app/"'],
    ["kv quota 1GB", "Let the store hold up to 1 GB"],
    ["kv export app/ > app.json", 'Save the keys that start with "app/"'],
    ["kv import app.json", "Write the keys of that file"],
    ["kv import app.json --sync app/ --dry-run", 'Show how "app/" differs from the file'],
    ["kv import app.json --sync app/", 'Make "app/" equal to the file'],
    ["kv import etcd.db", "Load the keys of an etcd snapshot"],
    ["kv defrag", "Write a snapshot, for example before a trim"],
    ["kv clear", "Delete everything in the store, after confirmation"],
  ],
  exitCodes: [3, 4, 5, 7, 8, 9, 10, 130],
  hasSideEffects: true,
  readOnlySubcommands: ["get", "list", "watch", "export"],
  readOnlyWithoutArgument: ["quota"],
  async run(args, context) {
    const request = readKvRequest(args, context);
    const { action } = request;
    const offlineDirectory = args.text("offline");
    if (offlineDirectory !== null) {
      args.throwIfInvalid();
      const { getKeysOffline } = await import("./offline.ts");
      return getKeysOffline(request, offlineDirectory, context);
    }
    if (action === "import") {
      const { importFile } = await import("./import.ts");
      return withClient(args, context, (client) => importFile(request, client, context), {
        defaultTimeoutMs: IMPORT_TIMEOUT_MS,
        reportsLongWait: false,
      });
    }
    const isKeeping = args.isEnabled("keep");
    const withKvClient = (task: (opened: CommandClient) => Promise<ExitCode>): Promise<ExitCode> =>
      withClient(
        args,
        context,
        (opened) =>
          task(opened).catch((error: unknown) => {
            throw explainKvError(error, request, opened);
          }),
        {
          defaultTimeoutMs: action === "defrag" ? DEFRAGMENT_TIMEOUT_MS : DEFAULT_SEND_TIMEOUT_MS,
          // A watch and --keep report their own interruptions, and a put may wait for its input.
          reportsLongWait: action !== "watch" && !isKeeping && request.value !== null,
        },
      );
    if (isKeeping) return keepKey(request, withKvClient, context);
    return withKvClient(async (opened) => {
      const { kv } = opened.client;
      if (action === "clear") return clearStore(request, opened, context);
      if (action === "quota") return showOrSetQuota(request, opened, context);
      if (action === "export") {
        const { exportKeys } = await import("./export.ts");
        return exportKeys(request, kv, context);
      }
      if (action === "put" || action === "delete") {
        const lock = inheritedFence(opened.cluster, context.machine.environment);
        return action === "put"
          ? putKey(request, kv, context, lock)
          : deleteKeys(request, opened, context, lock);
      }
      if (args.isEnabled("list")) return watchList(request, kv, context);
      return ACTIONS[action](request, kv, context, opened.timeoutMs);
    });
  },
});
