/** Declares `raft kv export`. Only its `run` loads the code for lists, which is large. */

import { readRemedies } from "./failures.ts";
import { type KvSubcommand, withStore } from "./subcommand.ts";

/** The declaration of `raft kv export`, whose request is the prefix. */
export const exportSubcommand: KvSubcommand<string> = {
  usage: "export [PREFIX]",
  summary: "Print keys and values as a file for import",
  notes: [
    "`kv export [PREFIX]` prints only the keys and values as JSON, sorted and with one field per line, for a file in Git. It leaves out the keys with a lease, and those below locks/ and snapshots/. If PREFIX ends with a separator, such as /, the file states it, and `kv import --sync` then deletes no key outside it.",
  ],
  impliedOptions: ["prefix"],
  hints: { extraArgument: "To write a file, redirect the output with > FILE." },
  parse: (args) => args.positionals[1] ?? "",
  async run(prefix, args, context) {
    const { exportKeys } = await import("./export-keys.ts");
    const remedies = readRemedies.bind(null, { key: prefix, isPrefix: true });
    return withStore(args, context, { remedies }, ({ client }) =>
      exportKeys(prefix, client.kv, context),
    );
  },
};
