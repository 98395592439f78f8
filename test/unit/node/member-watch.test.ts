/** What people are told of a cluster's members, and when: once when it begins, again as it
 *  lasts. */

import { describe, expect, it } from "vitest";
import type { Diagnostic } from "../../../src/diagnostics/diagnostics.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import { MemberWatch } from "../../../src/node/member-watch.ts";
import type { CoreEvent } from "../../../src/raft/ready.ts";
import type { CoreStatus } from "../../../src/raft/status.ts";
import { leaderOfThree } from "../../support/node/fake-status.ts";

type Progress = CoreStatus["peers"][number];

/** A node whose core says that status; `heardMs`: when it heard each other one last. */
class Stage {
  status: CoreStatus;
  heardMs: Readonly<Record<number, number>> = {};
  /** Whoever said goodbye. */
  stopped = 0;
  leaderCommitIndex = 0;
  /** The facts that the node has logged because they lasted long enough. */
  readonly told: Diagnostic[] = [];
  readonly #watch: MemberWatch;
  readonly #events: NodeEvent[] = [];

  constructor(self: number, status: Partial<CoreStatus> = {}) {
    this.status = { ...leaderOfThree, ...status };
    this.#watch = new MemberWatch({
      timings: { electionMaxMs: 600 },
      core: { status: () => this.status },
      leaderCommitIndex: () => this.leaderCommitIndex,
      self: { id: self },
      clock: { monotonicMs: () => 0, wallMs: () => 50_000 },
      diagnostics: { reported: this.told },
      bootstrapper: { isNonMember: false },
      peers: {
        statusOf: (id: number) => {
          const lastHeardMs = this.heardMs[id] ?? null;
          return {
            connection: undefined,
            known: undefined,
            lastContactMs: lastHeardMs,
            stopped: id === this.stopped,
          };
        },
        nameOf: (id: number) => ({ id, userHost: null, address: null, dataDir: null }),
      },
      emit: (event: NodeEvent) => void this.#events.push(event),
    });
  }

  /** What is said then. */
  look(nowMs: number): readonly NodeEvent[] {
    this.#watch.check(nowMs);
    return this.#events.splice(0);
  }

  /** What holds then. */
  facts(nowMs: number): ReturnType<MemberWatch["check"]> {
    return this.#watch.check(nowMs);
  }

  /** What kinds of things are said when these happen. */
  take(...events: readonly CoreEvent[]): readonly string[] {
    for (const event of events) this.#watch.handleCoreEvent(event, 5_000);
    return this.#events.splice(0).map(({ type }) => type);
  }
}

function progress(
  id: number,
  matchIndex: number,
  state: Progress["state"] = "replicate",
): Progress {
  return { id, state, matchIndex, nextIndex: matchIndex + 1, lastContactMs: 0 };
}

describe("a leader", () => {
  it("says at once that a peer said goodbye, and does not miss it again in its silence", () => {
    const stage = new Stage(1, { peers: [progress(2, 99)] });
    stage.heardMs = { 2: 0, 3: 0 };
    stage.stopped = 2;
    const left = { reachable: 2, total: 3 };
    expect(stage.look(100)).toMatchObject([
      { diagnostic: { type: "unreachable", stopped: true, voterCounts: left } },
    ]);
    expect(stage.look(500)).toEqual([]);
    stage.stopped = 0;
    stage.heardMs = { 2: 600, 3: 600 };
    expect(stage.look(600)).toMatchObject([{ type: "peer recovered" }]);
  });

  it("does not count a learner among the voters, and gives a new one the time of a keep-alive", () => {
    const [one, two, three] = leaderOfThree.configuration.members;
    const members = [one!, { ...two!, role: "learner" as const }, three!];
    const stage = new Stage(1, { configuration: { index: 0, members }, peers: [progress(2, 0)] });
    stage.heardMs = { 2: 0, 3: 9_000 };
    expect(stage.look(9_000)).toEqual([]);
    stage.heardMs = { 2: 0, 3: 11_000 };
    expect(stage.look(11_000)).toMatchObject([
      { diagnostic: { voterCounts: { reachable: 2, total: 2 } } },
    ]);
  });

  it.each([
    ["replicate", ["diagnostic", "peer recovered"]],
    ["lost data", ["diagnostic"]],
  ] as const)("says that a peer is back once it has caught up, and counts: %s", (state, types) => {
    const stage = new Stage(1);
    const said = [0, 5_050, 5_150].flatMap((heardMs, at) => {
      stage.heardMs = { 2: 5_000, 3: heardMs };
      stage.status = { ...stage.status, commitIndex: 9, peers: [progress(3, 4 * at + 1, state)] };
      return stage.look(5_000 + 100 * at);
    });
    expect(said.map(({ type }) => type)).toEqual(types);
  });
});

it("who leads is told again when it is heard after a moment of silence", () => {
  const heard: CoreEvent = { type: "leader", leader: 1, term: 2, reason: "" };
  const alone: CoreEvent = { type: "role", role: "pre-candidate", term: 2, reason: "", votes: [] };
  const told = new Stage(2).take(heard, alone, { ...heard, leader: null }, heard, heard);
  expect(told).toEqual(["leader changed", "ready", "leader unreachable", "leader changed"]);
});

it("a member without a leader says whom it misses, and whether they are too many", () => {
  const stage = new Stage(1, { role: "pre-candidate", leader: null });
  stage.heardMs = { 3: 5_000 };
  expect(stage.facts(5_000)).toMatchObject([{ type: "undiscovered", ids: [2] }]);
  expect(stage.facts(6_000)).toMatchObject([
    { type: "no quorum", ids: [2, 3], quorum: 2, voters: 3 },
    { type: "unreachable", peer: { id: 2 }, sinceMs: null },
    { type: "unreachable", peer: { id: 3 }, sinceMs: 49_000 },
  ]);
});

it("a node that catches up reports only the configuration that is current", () => {
  const stage = new Stage(2, { role: "follower" });
  const commit = (index: number) => {
    const configuration = { ...leaderOfThree.configuration, index };
    stage.status = { ...stage.status, configuration, commitIndex: index };
    return stage.take({ type: "configuration", configuration, reason: "committed" });
  };
  stage.leaderCommitIndex = 90;
  expect([...commit(20), ...stage.look(100), ...commit(50), ...stage.look(200)]).toEqual([]);
  stage.status = { ...stage.status, commitIndex: 90 };
  expect(stage.look(300)).toMatchObject([
    { type: "members changed", configuration: { index: 50 } },
  ]);
  expect(stage.look(400)).toEqual([]);
  expect(commit(91)).toEqual(["members changed"]);
});

describe("the loss of the quorum", () => {
  const role = { type: "role", term: 2, reason: "", votes: [] } as const;
  const newLeader: CoreEvent = { type: "leader", leader: 2, term: 3, reason: "" };

  it("is reported immediately and once by a leader that steps down", () => {
    const stage = new Stage(1);
    stage.take({ ...role, role: "leader" });
    stage.status = { ...stage.status, role: "follower", leader: null };
    stage.take({ ...role, role: "follower" });
    expect(stage.look(5_100)).toMatchObject([{ diagnostic: { type: "no quorum" } }]);
    expect(stage.look(5_200)).toEqual([]);
    expect(stage.take(newLeader)).toEqual(["leader changed", "quorum restored"]);
  });

  it.each([
    [true, ["leader changed", "quorum restored", "ready"]],
    [false, ["leader changed", "ready"]],
  ])("is reported as over by a follower only if it was logged: %s", (isLogged, types) => {
    const stage = new Stage(1, { role: "follower", leader: null });
    expect(stage.look(4_000)).toEqual([]);
    if (isLogged) stage.told.push(...stage.facts(4_100));
    expect(stage.take(newLeader)).toEqual(types);
  });
});

it("a disk that lost what its node had acknowledged is told by that node and by its leader", () => {
  const told = { type: "voting disabled", peer: { id: 3 }, lostData: true };
  expect(new Stage(1, { peers: [progress(3, 0, "lost data")] }).facts(0)).toMatchObject([told]);
  const mute = "this disk lost entry 5";
  expect(new Stage(3, { votingDisabledReason: mute, hasLostData: true }).facts(0)).toMatchObject([
    { ...told, reason: mute },
  ]);
});
