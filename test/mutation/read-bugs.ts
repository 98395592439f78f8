/** Lists the bugs that mutation testing inserts into the reads of the log. */

import { type Bug, withoutAssertion } from "./bug.ts";

/** The simulator with many clients, for bugs that appear only under load. */
const SIMULATOR_UNDER_LOAD = "simulator under load";

/** The part of `BUGS` that lets a node return entries too early. */
export const READ_BUGS: readonly Bug[] = [
  {
    name: "follower-read-too-early",
    description: "A node serves a read before its commit index has reached the read index.",
    file: "src/node/replica/read-queue.ts",
    find: "    if (core.commitIndex < index) {\n",
    replace: "    if (index === Infinity) {\n",
    extraEdits: [
      withoutAssertion("src/node/replica/read-queue.ts", "index <= this.#deps.core.commitIndex"),
    ],
    detectedBy: [SIMULATOR_UNDER_LOAD, "linearizable"],
  },
  {
    name: "entry-read-before-commit",
    description: "A read of several entries by index returns one that is not committed.",
    file: "src/node/replica/read-queue.ts",
    find: "if (index > core.commitIndex) payloads.push(null);",
    replace: "if (index > core.commitIndex && !log.readRetained(index, 0)) payloads.push(null);",
    extraEdits: [
      {
        file: "src/node/replica/read-queue.ts",
        find: "committedPrefix(read, core.commitIndex)",
        replace: "committedPrefix(read, read.lastIndex)",
      },
    ],
    detectedBy: ["test/unit/node/replica/read-queue.test.ts"],
  },
  {
    name: "stale-read-to-the-end",
    description: "A restarted node serves stale reads up to the end of its log.",
    file: "src/storage/log/disk-log.ts",
    find: "this.baseTerm) === term ? index : 0;",
    replace: "this.baseTerm) === term ? this.lastIndex : 0;",
    detectedBy: ["test/simulation/scenarios-stale-reads.test.ts"],
  },
];
