/** `raft trim`: deletes the oldest entries once. */

import { trimBlockedError } from "../../client/failures.ts";
import { FLAGS, valueFlag } from "../args/options.ts";
import { parseIndex } from "../args/values.ts";
import { confirmTrim, formatAfterChange } from "../cluster/trimming.ts";
import { CHANGE_FLAGS, withClient } from "../cluster/with-client.ts";
import { defineRaftCommand } from "../command.ts";
import { reportCluster } from "../confirmation.ts";
import {
  TRIMMED_COMMANDS_NOTE,
  TRIMMED_ENTRIES_NOTE,
  RETAINED_JSON_HELP,
  formatRetainedJson,
} from "../output/retained-log.ts";

/** The declaration of `raft trim`. */
export const trimCommand = defineRaftCommand({
  name: "trim",
  overview: [
    "If it would delete user entries, the command asks for confirmation. The index must be committed. Entries after the latest snapshot of the key-value store, or of a state machine, cannot be trimmed.",
    TRIMMED_ENTRIES_NOTE,
  ],
  notes: [TRIMMED_COMMANDS_NOTE, "To trim automatically, use `raft retention`."],
  positionals: {
    usage: "",
    min: 0,
    max: 0,
    suggestFor: (argument) => (parseIndex(argument).ok ? `--before ${argument}` : null),
  },
  args: {
    before: valueFlag("INDEX", "Delete all entries before this index", "required"),
    yes: FLAGS.yes,
    json: FLAGS.json,
    ...CHANGE_FLAGS,
  },
  json: RETAINED_JSON_HELP,
  commonOptions: ["before", "yes", "cluster"],
  examples: [["trim --before 5000", "Delete entries 1 to 4999, after confirmation"]],
  exitCodes: [3, 4, 5, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const index = args.read("before", parseIndex, 1);
    if (!args.isSpecified("before"))
      args.problems.push(
        "--before INDEX is required: specify the index of the first entry to keep",
      );
    return withClient(args, context, async ({ client, cluster }) => {
      const before = await client.retention();
      // Refuse before the prompt, which would announce a deletion that cannot happen.
      const blocked = trimBlockedError(index, before);
      if (blocked !== null) throw blocked;
      const mayProceed = await confirmTrim(
        { client, cluster },
        before,
        index,
        args.isEnabled("yes"),
        context,
      );
      if (!mayProceed) return 4;
      const firstIndex = await client.trim(index);
      const bytes = firstIndex > before.firstIndex ? null : before.bytes;
      const cleanedBefore = Math.max(firstIndex, before.cleanedBefore);
      const after = { ...before, firstIndex, cleanedBefore, bytes };
      const text = args.isEnabled("json")
        ? formatRetainedJson(cluster, after)
        : await formatAfterChange(client, after);
      await context.terminal.writeOutput(`${text}\n`);
      if (!args.isEnabled("json")) reportCluster(cluster, context);
      return 0;
    });
  },
});
