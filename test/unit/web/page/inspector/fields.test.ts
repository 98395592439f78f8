/** Tests that the inspector claims no more about a real cluster than its nodes have reported. */

import { describe, expect, it } from "vitest";
import type { NodeView } from "../../../../../src/teaching/trace/steps.ts";
import type { Subject } from "../../../../../src/web/page/cluster/selection.ts";
import { describeSubject } from "../../../../../src/web/page/inspector/fields.ts";
import { withTrimmed } from "../../../../../src/web/page/live/cluster.ts";
import { nodeState, sceneOf } from "../../../../support/browser/scenes.ts";

const LOG = { lastIndex: 5, commitIndex: 5 };
const TRIMMED = { state: nodeState({ ...LOG, termRuns: [] }) };
const UNREACHABLE = { down: "unreachable", isLastKnown: true } as const;
const NODE = { kind: "node", node: 1 } as const;
const ENTRY = { kind: "entry", node: 1, index: 3 } as const;

/** Describes a subject in a cluster of two nodes, in which only node 1 has the given changes. */
function inspect(subject: Subject, changes: Partial<NodeView>, text = "hello") {
  const scene = sceneOf(LOG, LOG);
  const nodes = scene.nodes.with(0, { ...scene.nodes[0]!, ...changes });
  const labelOf = (index: number, term: number) => ({ index, term, kind: "entry", text });
  const { status, fields } = describeSubject(subject, { ...scene, nodes }, labelOf);
  return { status, ...Object.fromEntries(fields) };
}

describe("describeSubject", () => {
  it("shows the timer only if the node's state is current", () => {
    expect(inspect(NODE, {})).toHaveProperty("times out in", "120 ms");
    expect(inspect(NODE, { isLastKnown: true })).not.toHaveProperty("times out in");
  });

  it("claims no state for a node that has never responded", () => {
    expect(inspect(NODE, { ...UNREACHABLE, state: null })).toEqual({ status: "unreachable" });
  });

  it("gives the last term 0 to an empty log, but not to a trimmed one", () => {
    expect(inspect(NODE, { state: nodeState() })).toMatchObject({ lastLogTerm: 0 });
    expect(inspect(NODE, TRIMMED)).toMatchObject({ lastLogTerm: "unknown" });
  });

  it("marks what an unreachable node has reported about an entry as last known", () => {
    expect(inspect(ENTRY, UNREACHABLE)).toMatchObject({
      status: "committed, last known state",
      "on the disk of": "nodes 1 (last known), 2",
    });
  });

  it("tells an entry that a node does not list from one that it lacks", () => {
    expect(inspect(ENTRY, TRIMMED).status).toBe("trimmed, or too old to be listed");
    expect(inspect({ ...ENTRY, index: 6 }, TRIMMED).status).toBe("not in the log");
    expect(inspect({ ...ENTRY, node: 2 }, TRIMMED)).toHaveProperty("no information from", "node 1");
  });

  it("names raft log if the text of an entry is not known", () => {
    const { fields } = describeSubject(ENTRY, sceneOf(LOG), () => undefined);
    expect(fields).toContainEqual(["command", expect.stringContaining("raft log")]);
  });

  it("does not call a trimmed entry or an index without an entry committed", () => {
    const labelOf = withTrimmed((index, term) => ({ index, term, kind: "no entry", text: "" }), 3);
    for (const scene of [sceneOf(LOG), sceneOf(TRIMMED.state)]) {
      const statusAt = (index: number) =>
        describeSubject({ ...ENTRY, index }, scene, labelOf).status;
      expect([2, 3, 6].map(statusAt)).toEqual(["trimmed", "no entry", "not in the log"]);
    }
  });

  it("says if a text may be only the beginning of the entry, and shows an empty one", () => {
    expect(inspect(ENTRY, {}, "€".repeat(21))).toHaveProperty("command begins with");
    expect(inspect(ENTRY, {}, "€".repeat(20))).toHaveProperty("command");
    expect(inspect(ENTRY, {}, "")).toHaveProperty("command", '""');
  });
});
