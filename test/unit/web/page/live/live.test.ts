/** Tests the pure parts of the live view: its history, leader, first step and numbers. */

import { describe, expect, it } from "vitest";
import type { EntryLabel, NodeState, TraceEvent } from "../../../../../src/formats/trace/events.ts";
import { findPeriods } from "../../../../../src/teaching/trace/periods.ts";
import type { Step } from "../../../../../src/teaching/trace/steps.ts";
import type { LiveNode } from "../../../../../src/web/portable/api.ts";
import { formatBadge } from "../../../../../src/web/page/cluster/describe.ts";
import { obstacleToNodeAction } from "../../../../../src/web/page/live/availability.ts";
import { findLeader, sceneOf, shortfallWithout } from "../../../../../src/web/page/live/cluster.ts";
import { latestElectionStart } from "../../../../../src/web/page/live/election.ts";
import {
  GrowingRecording,
  MAX_REPLAY_EVENTS,
  PageHistory,
  RETAINED_EVENTS,
  RETAINED_LABELS,
} from "../../../../../src/web/page/live/history.ts";
import { formatMeasurement, roundUpScale } from "../../../../../src/web/page/live/numbers.ts";
import { nodeState, startEvent } from "../../../../support/browser/scenes.ts";

/** The state of a node that is running, or "killed" for a leader of term 1 that is not. */
type Shorthand = Partial<NodeState> | "killed";

const LEADER = { role: "leader" } as const;
const FOLLOWER = {};
const PRE_CANDIDATE = { role: "pre-candidate", leader: null } as const;
const CANDIDATE = { role: "candidate", leader: null, term: 2 } as const;
const NEXT_LEADER = { role: "leader", leader: 2, term: 2 } as const;

function nodesOf(...states: Shorthand[]): LiveNode[] {
  return states.map((state, at) => ({
    id: at + 1,
    host: null,
    state: nodeState(state === "killed" ? LEADER : state),
    down: state === "killed" ? state : null,
    noEventsReason: null,
    noAdminReason: null,
  }));
}

describe("findLeader", () => {
  it("prefers the leader of the later term, and marks the other as an old leader", () => {
    const nodes = nodesOf(LEADER, NEXT_LEADER, FOLLOWER);
    expect(findLeader(nodes)).toMatchObject({ id: 2, term: 2 });
    expect(sceneOf(nodes).nodes.map((node) => node.isOldLeader)).toEqual([true, false, false]);
  });

  it("returns null if the leader is down", () => {
    expect(findLeader(nodesOf("killed", FOLLOWER, FOLLOWER))).toBeNull();
  });
});

describe("shortfallWithout", () => {
  it("counts neither stopped nodes nor learners among the remaining voters", () => {
    const nodes = nodesOf("killed", NEXT_LEADER, FOLLOWER, FOLLOWER);
    expect(shortfallWithout(3, nodes)).toEqual({ voterCount: 3, quorum: 2, remaining: 1 });
  });

  it("returns null for a learner, or if the leader's configuration keeps a quorum", () => {
    expect(shortfallWithout(4, nodesOf("killed", "killed", FOLLOWER, FOLLOWER))).toBeNull();
    expect(shortfallWithout(2, nodesOf(LEADER, { voters: [1, 2] }, FOLLOWER))).toBeNull();
  });
});

describe("obstacleToNodeAction", () => {
  it.each([
    ["transfer", 1, "Node 1 is not running."],
    ["transfer", 3, null],
    ["transfer", 4, "Node 4 is not a voter, so it cannot lead."],
    ["stop", 4, null],
    ["stop", 5, "Node 5 is no longer in the cluster."],
    ["restart", 1, null],
    ["restart", 3, "Node 3 is still running."],
  ] as const)("answers a %s of node %d with %j", (type, id, reason) => {
    const nodes = nodesOf("killed", NEXT_LEADER, FOLLOWER, FOLLOWER);
    const localNodes = [{ id: 1, isRunning: false }];
    expect(obstacleToNodeAction(type, id, { nodes, localNodes })).toBe(reason);
  });

  it("needs the leader's permission for a transfer, and the node's own for a stop", () => {
    const [leader, follower] = nodesOf(LEADER, FOLLOWER);
    const update = { nodes: [{ ...leader!, noAdminReason: "No." }, follower!], localNodes: [] };
    expect(obstacleToNodeAction("transfer", 2, update)).toBe("No.");
    expect([1, 2].map((id) => obstacleToNodeAction("stop", id, update))).toEqual(["No.", null]);
  });
});

describe("sceneOf", () => {
  it("marks the state of a node that is down as last known", () => {
    const scene = sceneOf(nodesOf("killed", FOLLOWER));
    expect(scene.nodes.map((node) => formatBadge(node, scene))).toEqual(["last known", null]);
  });
});

describe("latestElectionStart", () => {
  function startOf(...rows: [Step["landmark"], ...Shorthand[]][]): number {
    const steps = rows.map(([landmark, ...states], at): Step => {
      const text = {
        id: String(at),
        sentence: "",
        details: [],
        compared: [],
        preVote: null,
        note: null,
      };
      return {
        ...text,
        timeMs: at,
        moment: { events: 0, timeMs: 0 },
        actionCount: 0,
        actor: null,
        landmark,
        scene: sceneOf(nodesOf(...states)),
      };
    });
    return latestElectionStart({ steps, periods: findPeriods(steps) });
  }

  it("returns the failure of the leader, not an earlier pre-vote or a later fault", () => {
    const start = startOf(
      [null, LEADER, FOLLOWER],
      ["election", LEADER, PRE_CANDIDATE],
      [null, LEADER, FOLLOWER],
      ["fault", "killed", FOLLOWER],
      ["election", "killed", PRE_CANDIDATE],
      [null, "killed", NEXT_LEADER],
      ["fault", "killed", NEXT_LEADER, "killed"],
    );
    expect(start).toBe(3);
  });

  it("returns the beginning of a transfer, at which the old leader still leads", () => {
    const start = startOf(
      [null, LEADER, FOLLOWER],
      ["election", LEADER, FOLLOWER],
      [null, LEADER, CANDIDATE],
      [null, { term: 2, leader: null }, CANDIDATE],
      [null, { term: 2, leader: null }, NEXT_LEADER],
    );
    expect(start).toBe(1);
  });

  it("returns the failure of the leader if no node has replaced it yet", () => {
    const start = startOf(
      [null, LEADER, FOLLOWER],
      ["fault", "killed", FOLLOWER],
      ["election", "killed", PRE_CANDIDATE],
    );
    expect(start).toBe(1);
  });

  it("returns the first timeout of a new cluster", () => {
    const start = startOf([null, { leader: null }], ["election", PRE_CANDIDATE], [null, LEADER]);
    expect(start).toBe(1);
  });

  it("returns the last step if there is no election", () => {
    expect(startOf([null, LEADER], [null, LEADER])).toBe(1);
  });
});

describe("PageHistory and GrowingRecording", () => {
  const add = (history: PageHistory, events: TraceEvent[], labels: EntryLabel[] = []) =>
    history.add({ events, labels, droppedEvents: 0 }, false);
  const filler = (count: number) => Array.from({ length: count }, () => startEvent(1, {}));

  it("report an election and an overflow until those events are forgotten", () => {
    const history = new PageHistory();
    const win = { type: "role", role: "leader", term: 1, reason: "", votes: [1] } as const;
    add(history, [
      { type: "overflow", node: 1, count: 5, timeMs: 0 },
      { ...startEvent(1, LEADER), changes: [win] },
    ]);
    add(history, filler(RETAINED_EVENTS - 2));
    expect(history).toMatchObject({ hasGap: true, hasElection: true });
    expect(new GrowingRecording(history).isTruncated).toBe(false);
    add(history, filler(1));
    expect(history).toMatchObject({ hasGap: false, hasElection: true });
    add(history, filler(1));
    expect(history.hasElection).toBe(false);
    expect(new GrowingRecording(history).isTruncated).toBe(true);
  });

  it("report events that the server has dropped as a gap, except before the first update", () => {
    const history = new PageHistory();
    const update = { events: [], labels: [], droppedEvents: 7 };
    history.add(update, true);
    expect(history.hasGap).toBe(false);
    history.add(update, false);
    expect(history.hasGap).toBe(true);
  });

  it("forget the labels that the server has not reported for the longest time", () => {
    const history = new PageHistory();
    const label = (index: number) => ({ index, term: 1, kind: "entry", text: "" });
    for (let index = 2; index <= RETAINED_LABELS + 1; index++)
      add(history, [], [label(1), label(index)]);
    expect([1, 2, 3].map((index) => history.labelOf(index, 1)?.index)).toEqual([1, undefined, 3]);
  });

  it("add a label to an open replay, even if no event has arrived", () => {
    const history = new PageHistory();
    add(history, filler(1));
    const recording = new GrowingRecording(history);
    const label = { index: 1, term: 1, kind: "entry", text: "hello" };
    add(history, [], [label]);
    expect([recording.extend(), recording.extend()]).toEqual([true, false]);
    expect(recording.toRecording("").labels).toEqual([label]);
  });

  it("keep the first event of an open replay, which stops growing at its limit", () => {
    const history = new PageHistory();
    const first = startEvent(2, {});
    add(history, [first]);
    const recording = new GrowingRecording(history);
    expect(recording.extend()).toBe(false);
    const grown = [1, 2, 3].map(() => {
      add(history, filler(MAX_REPLAY_EVENTS / 2));
      return recording.extend();
    });
    expect(grown).toEqual([true, true, false]);
    expect(recording.isFull).toBe(true);
    expect(recording.toRecording("").events[0]).toBe(first);
  });
});

describe("the numbers of a chart", () => {
  it.each([
    [0, 1],
    [1, 1],
    [1.2, 2],
    [50, 50],
    [51, 100],
    [174_000, 200_000],
  ])("give the value %d the scale %d", (value, scale) => {
    expect(roundUpScale(value)).toBe(scale);
  });

  it("have at most three significant digits", () => {
    expect([0, 0.9312, 37.84, 40_210].map(formatMeasurement).join(" ")).toBe("0 0.931 37.8 40.2K");
  });
});
