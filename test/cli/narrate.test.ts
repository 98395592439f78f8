/** What the golden sessions of test/e2e do not show of what a node tells. */

import { expect, it } from "vitest";
import { createNarrator } from "../../src/cli/narrate.ts";
import type { NodeEvent } from "../../src/node/events.ts";
import { at, hints, lab, peer, told } from "./context.ts";

const founded: Extract<NodeEvent, { type: "founded" }> = {
  type: "founded",
  cluster: "raft",
  clusterId: "5f3c19ab00112233445566778899aabb",
  founders: [lab[1], lab[2], lab[3]],
  canLose: 1,
  mixed: false,
};

const missing: NodeEvent = { type: "fact", fact: { type: "not founded", ids: [3] }, seconds: 0 };

it("a week later it says what its data holds and that its port was taken", () => {
  const opened: NodeEvent = {
    type: "opened",
    version: "1.0.0",
    id: 1,
    cluster: "g4",
    address: { host: "10.0.0.7", port: 7401 },
    auth: "open",
    dataDir: "/home/ana/.local/state/raft/g4/1",
    past: { entries: 42, foundedMs: at(14, 5), lastUsedMs: at(15, 31) },
    portTaken: 7400,
    networkDisk: false,
  };
  const text = told(1, [[at(16, 0), opened]]);
  expect(text).toContain("stop it (./raft key new --cluster g4)");
  expect(text.split("\n").slice(1)).toEqual([
    "data in /home/ana/.local/state/raft/g4/1: 42 entries, founded 14 Nov 14:05, last used 14 Nov 15:31 (to start anew: ./raft wipe 1)",
    "port 7400 is taken by another program: this node uses 7401 and keeps it for next time",
  ]);
});

// The sentence about how many may fail is what people read, word for word.
it.each([
  [1, "node 1 alone: if it fails, so does the cluster"],
  [2, "nodes 1, 2: none of them may fail"],
  [5, "nodes 1, 2, 3, 4, 5: any two of them may now fail"],
])("it says how many of %i may fail", (size, rest) => {
  const founders = Array.from({ length: size }, (_, index) => peer(index + 1));
  const canLose = Math.ceil(size / 2) - 1;
  expect(told(1, [[at(14, 5), { ...founded, founders, canLose }]])).toBe(
    `14:05:00  founded cluster raft (5f3c19ab) with ${rest}`,
  );
});

it("it says the same once, and without a terminal how it is stopped", () => {
  const narrate = createNarrator(1, "raft", hints, "./raft stop 1");
  expect(narrate(missing, at(14, 5))).not.toBe(null);
  expect(narrate(missing, at(14, 5, 1))).toBe(null);
  expect(narrate({ type: "ready" }, at(14, 5, 24))).toContain("(./raft stop 1 stops");
});
