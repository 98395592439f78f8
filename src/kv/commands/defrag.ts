/** Implements `raft kv defrag`. */

import { DEFRAGMENT_TIMEOUT_MS } from "../../client/kv/store-client.ts";
import { print } from "./io.ts";
import { type OutputFormat, readFormat } from "./request.ts";
import { type KvSubcommand, withStore } from "./subcommand.ts";

/** The declaration of `raft kv defrag`. */
export const defragSubcommand: KvSubcommand<OutputFormat> = {
  usage: "defrag",
  summary: "Write a snapshot of the store now",
  notes: [
    "`kv defrag` writes a snapshot of the store now, so that the log before it can be trimmed. It needs the cluster key. The cluster also does this automatically.",
  ],
  parse: readFormat,
  run: (format, args, context) =>
    withStore(args, context, { defaultTimeoutMs: DEFRAGMENT_TIMEOUT_MS }, async (opened) => {
      const snapshot = await opened.client.kv.defragment({ timeoutMs: opened.timeoutMs });
      const text = snapshot
        ? "Wrote a snapshot of the store. The log before it can now be trimmed."
        : "Wrote no snapshot, because the store has never been used.";
      return print(format, text, { snapshot }, context);
    }),
};
