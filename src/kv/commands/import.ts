/** Declares `raft kv import`. Only its `run` loads the code for files, which is large. */

import { quoted } from "../../base/text.ts";
import { withClient } from "../../cli/cluster/with-client.ts";
import { IMPORT_TIMEOUT_MS } from "./options.ts";
import {
  DANGEROUS_PREFIXES,
  type ImportArguments,
  type KvArguments,
  parseBound,
  readFormat,
} from "./request.ts";
import type { KvSubcommand } from "./subcommand.ts";

/** The declaration of `raft kv import`. */
export const importSubcommand: KvSubcommand<ImportArguments> = {
  usage: "import FILE",
  summary: "Load a list of keys, or a snapshot of etcd",
  notes: [
    "`kv import FILE` writes the keys from the output of `kv export`, `kv list --json`, `consul kv export` or `etcdctl get -w json`, of up to 100 MB, and leaves all other keys. If FILE is -, it reads standard input. See `raft help kv keys-as-text`.",
    "`kv import FILE --sync PREFIX` prints the difference between the prefix and the list, and writes only that. It deletes the prefix's other keys, after confirmation, except for those that an export leaves out. Up to 128 changes are atomic. Exit code 0 means that the prefix equaled the list at one revision.",
    "PREFIX must not end with a letter or a digit, unless the field `prefix` of the list equals it. If all keys of the list start with that field, --sync refuses to delete a key outside it, unless PREFIX is empty or / and you add --all-keys.",
    "The difference has values only with --show-values, with --json, or on a terminal if the variable CI is unset or empty. Otherwise it has one line per key, with + to create, ~ to update or - to delete it.",
    "Without --sync, FILE can also come from `etcdctl snapshot save`. Then the store must have no keys, and the command needs the cluster key. See `raft help etcd move-from-etcd`.",
  ],
  options: ["sync", "dry-run", "show-values", "all-keys", "yes"],
  parse(args) {
    checkSyncOptions(args);
    return {
      path: args.positionals[1] ?? "",
      syncPrefix: args.read("sync", (text) => parseBound(text, "Use a shorter prefix."), null),
      allowsAllKeys: args.isEnabled("all-keys"),
      isDryRun: args.isEnabled("dry-run"),
      showsValues: args.isEnabled("show-values"),
      format: readFormat(args),
      isConfirmed: args.isEnabled("yes"),
    };
  },
  async run(request, args, context) {
    const { importFile } = await import("./import/file.ts");
    return withClient(args, context, (client) => importFile(request, client, context), {
      defaultTimeoutMs: IMPORT_TIMEOUT_MS,
      reportsLongWait: false,
    });
  },
};

/** Checks the options that belong to `import --sync`. */
function checkSyncOptions(args: KvArguments): void {
  const prefix = args.text("sync");
  if (prefix === null) {
    for (const flag of ["dry-run", "all-keys", "show-values", "yes"] as const)
      if (args.isSpecified(flag)) args.problems.push(`--${flag} needs --sync PREFIX`);
    return;
  }
  const isDangerous = DANGEROUS_PREFIXES.includes(prefix);
  // --yes cannot guard these prefixes, because every routine sync in a script has it.
  if (isDangerous && !args.isEnabled("all-keys"))
    args.problems.push(
      `--sync ${quoted(prefix)} can delete the keys of all other applications\nIf the prefix comes from a variable, check that the variable is set. If you mean this prefix, add --all-keys.`,
    );
  if (!isDangerous && args.isEnabled("all-keys"))
    args.problems.push('--all-keys can be used only with --sync "" or --sync /');
}
