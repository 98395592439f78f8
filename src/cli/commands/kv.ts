/** `raft kv` reads, writes and watches the key-value store, through a local etcd server. */

import { formatDurationArgument, parseTimeout } from "../../base/parse.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "../../client/options.ts";
import { customFlag, FLAGS, pickFlags } from "../args/options.ts";
import type { RaftCommand } from "../command.ts";
import { createServerFinder } from "../kv/find-server.ts";
import { defragment, deleteKeys, getKeys, putKey } from "../kv/operations.ts";
import { KV_ARGUMENTS, readKvRequest } from "../kv/request.ts";
import { watchKeys } from "../kv/watch.ts";

/** The default timeout of `defrag`, which appends the whole store to the log. */
const DEFRAG_TIMEOUT_MS = 60_000;

const DASH_ADVICE =
  'To use a key or a value that starts with a dash, put "--" after all options and before the key.';

const ACTIONS = {
  put: putKey,
  get: getKeys,
  delete: deleteKeys,
  watch: watchKeys,
  defrag: defragment,
};

/** The declaration of `raft kv`. */
export const kvCommand: RaftCommand = {
  name: "kv",
  summary: "Read, write and watch the key-value store",
  notes: [
    "This command needs an etcd server of the cluster on this machine. `raft up --etcd PORT` and `raft etcd` start one, and so does `raft up --local 3` without a key. The command finds the port by itself, and never uses a real etcd or the server of another cluster.",
    "`kv put KEY VALUE` stores a value. If VALUE is -, it stores the exact bytes of standard input, including any final newline. Every change to the store gets the next revision number.",
    "A put without --ttl makes an expiring key permanent, as in etcd. To renew a key, put it again with --ttl before it expires. Add --if-value with the same value, so that you do not overwrite another client's change.",
    "`kv get KEY` prints the value and a newline. Control characters and binary data are escaped only on a terminal. With --prefix, it prints one line per key: the key, a tab and the value, always escaped. Reads are linearizable.",
    "`kv delete KEY` deletes a key. With --prefix, it asks for confirmation if the prefix is empty or is a single slash.",
    "`kv watch KEY` prints one line per change until you press Ctrl-C or --count is reached: the revision, put or delete, the key and the new value, escaped and separated by tabs. If the server restarts, stops responding or cannot reach a leader, the watch says so on standard error, and later resumes without losing or repeating a change. If that is impossible, it exits with code 8.",
    "`kv defrag` writes a snapshot of the store now, so that the log before it can be trimmed. Servers also do this automatically.",
    `${DASH_ADVICE} After "--", a VALUE of - is stored as it is, and standard input is not read.`,
  ],
  positionals: {
    usage: "put|get|delete|watch|defrag [KEY [VALUE]]",
    min: 1,
    max: Infinity,
    choices: Object.keys(KV_ARGUMENTS),
    acceptsNegativeNumbers: true,
    dashAdvice: DASH_ADVICE,
  },
  args: {
    prefix: FLAGS.prefix,
    ttl: customFlag(
      "ttl",
      "For put: delete the key after this time, such as 30s, 5m, 12h or 1d; at least 2s",
      "never",
    ),
    ...pickFlags("if-absent", "if-value", "if-revision"),
    from: {
      ...FLAGS.from,
      valueHint: "REVISION",
      description: "For watch: first revision to print",
      defaultText: "the next change",
    },
    count: FLAGS.count,
    raw: customFlag("raw", "For get: print exactly the bytes of the value, without a newline"),
    yes: FLAGS.yes,
    json: customFlag(
      "json",
      "Print the result, or the error, as one JSON object; one per line for watch",
    ),
    etcd: customFlag("etcd", "Port of the etcd server on this machine", "found automatically"),
    ...pickFlags("cluster", "key-file", "verbose"),
    timeout: customFlag(
      "timeout",
      "Time to wait for the server to respond to each request",
      `${formatDurationArgument(DEFAULT_SEND_TIMEOUT_MS)}, or ${formatDurationArgument(DEFRAG_TIMEOUT_MS)} for defrag`,
    ),
  },
  json: {
    shape: "{key, value, revision, createRevision, version, lease}",
    fields: [
      ["revision", "Revision that wrote the value; pass it to --if-revision"],
      ["createRevision", "Revision that created the key"],
      ["version", "Number of times that the key was written since then"],
      ["lease", "ID of the lease with which the key expires, as a string, or null"],
      ["keyBase64, valueBase64", "Replace a key or a value that is not valid UTF-8"],
      ["get --prefix", "Prints {revision, keys}: the store's revision and a list of such objects"],
      ["watch", 'Adds type, which is "put" or "delete"; a delete has only key and revision'],
      ["put", "Prints {key, revision, lease}"],
      ["delete", "Prints {deleted, revision}, where deleted is the number of keys"],
      ["defrag", "Prints {snapshot: true}"],
      ["current", "In the error of a failed condition: the key as get prints it, or null"],
    ],
  },
  examples: [
    ["kv put color blue", 'Store "blue" under the key "color"'],
    ["kv get color", "Print the value"],
    ["kv put color red --if-value blue", "Change the value only if it is still blue"],
    ["kv put owner ana --if-absent --ttl 30s", "Create a key that expires, unless it exists"],
    ["kv put app/logo - < logo.png", "Store the contents of a file"],
    ['kv get --prefix ""', "List all keys"],
    ["kv watch --prefix app/", 'Print every change to the keys that start with "app/"'],
    ["kv watch color --count 1", "Wait for the next change to the key"],
    ["kv delete color", "Delete the key"],
  ],
  exitCodes: [3, 4, 5, 8, 9, 10, 130],
  hasSideEffects: true,
  readOnlySubcommands: ["get", "watch"],
  async run(args, context) {
    const request = readKvRequest(args, context);
    const defaultMs = request.action === "defrag" ? DEFRAG_TIMEOUT_MS : DEFAULT_SEND_TIMEOUT_MS;
    const timeoutMs = args.read("timeout", parseTimeout, defaultMs);
    const findServer = await createServerFinder(args, timeoutMs, context);
    return ACTIONS[request.action](request, findServer, context);
  },
};
