/** Tests which changes in the state of the members a node reports, and when it reports them. */

import { describe, expect, it } from "vitest";
import type { Diagnostic } from "../../../src/diagnostics/diagnostics.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import { MemberWatch } from "../../../src/node/member-watch.ts";
import type { CoreEvent } from "../../../src/raft/ready.ts";
import type { CoreStatus } from "../../../src/raft/status.ts";
import { leaderOfThree } from "../../support/node/fake-status.ts";

type Progress = CoreStatus["peers"][number];

/** Runs a `MemberWatch` on a Raft status and peer contact times that the test controls. */
class MemberWatchFixture {
  status: CoreStatus;
  /** The time of the last contact with each peer, by node ID. */
  lastContactMs: Readonly<Record<number, number>> = {};
  /** The ID of the peer that has announced its shutdown, or 0 if no peer has. */
  stoppedId = 0;
  leaderCommitIndex = 0;
  /** The diagnostics that the node has logged because they lasted long enough. */
  readonly reported: Diagnostic[] = [];
  readonly #watch: MemberWatch;
  readonly #events: NodeEvent[] = [];

  constructor(self: number, status: Partial<CoreStatus> = {}, isLogStateKnown = true) {
    this.status = { ...leaderOfThree, ...status };
    this.#watch = new MemberWatch({
      core: {
        status: () => this.status,
        isLogStateKnown,
        isDiverged: false,
        timings: { heartbeatMs: 50, electionMinMs: 300, electionMaxMs: 600 },
      },
      leaderCommitIndex: () => this.leaderCommitIndex,
      self: { id: self },
      clock: { monotonicMs: () => 0, wallMs: () => 50_000 },
      diagnostics: { reported: this.reported },
      bootstrapper: { isNonMember: false },
      peers: {
        statusOf: (id: number) => {
          const lastContactMs = this.lastContactMs[id] ?? null;
          return {
            connection: undefined,
            known: undefined,
            lastContactMs,
            stopped: id === this.stoppedId,
          };
        },
        nameOf: (id: number) => ({ id, userHost: null, address: null }),
      },
      emit: (event: NodeEvent) => void this.#events.push(event),
    });
  }

  /** Runs the periodic check and returns the events that it emits. */
  checkEvents(nowMs: number): readonly NodeEvent[] {
    this.#watch.check(nowMs);
    return this.#events.splice(0);
  }

  /** Runs the periodic check and returns the diagnostics that currently apply. */
  checkDiagnostics(nowMs: number): ReturnType<MemberWatch["check"]> {
    return this.#watch.check(nowMs);
  }

  /**
   * Passes events of the Raft core to the watch, and returns the types of the events that it emits.
   */
  handleCoreEvents(...events: readonly CoreEvent[]): readonly string[] {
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

describe("MemberWatch on the leader", () => {
  it("reports a peer's shutdown immediately, and only once", () => {
    const fixture = new MemberWatchFixture(1, { peers: [progress(2, 99)] });
    fixture.lastContactMs = { 2: 0, 3: 0 };
    fixture.stoppedId = 2;
    const voterCounts = { reachable: 2, total: 3 };
    expect(fixture.checkEvents(100)).toMatchObject([
      { diagnostic: { type: "unreachable", stopped: true, voterCounts } },
    ]);
    expect(fixture.checkEvents(500)).toEqual([]);
    fixture.stoppedId = 0;
    fixture.lastContactMs = { 2: 600, 3: 600 };
    expect(fixture.checkEvents(600)).toMatchObject([{ type: "peer recovered" }]);
  });

  it("gives a new learner time to connect before reporting it as unreachable", () => {
    const [first, second, third] = leaderOfThree.configuration.members;
    const members = [first!, { ...second!, role: "learner" as const }, third!];
    const fixture = new MemberWatchFixture(1, {
      configuration: { index: 0, members },
      peers: [progress(2, 0)],
    });
    fixture.lastContactMs = { 2: 0, 3: 9_000 };
    expect(fixture.checkEvents(9_000)).toEqual([]);
    fixture.lastContactMs = { 2: 0, 3: 11_000 };
    expect(fixture.checkEvents(11_000)).toMatchObject([
      { diagnostic: { voterCounts: { reachable: 2, total: 2 } } },
    ]);
  });

  it.each([
    ["replicate", ["diagnostic", "peer recovered"]],
    ["lost data", ["diagnostic"]],
  ] as const)(
    "reports a returning peer as recovered only once the peer has caught up with its data intact (state: %s)",
    (state, types) => {
      const fixture = new MemberWatchFixture(1);
      const events = [0, 5_050, 5_150].flatMap((contactMs, i) => {
        fixture.lastContactMs = { 2: 5_000, 3: contactMs };
        fixture.status = {
          ...fixture.status,
          commitIndex: 9,
          peers: [progress(3, 4 * i + 1, state)],
        };
        return fixture.checkEvents(5_000 + 100 * i);
      });
      expect(events.map(({ type }) => type)).toEqual(types);
    },
  );
});

describe("MemberWatch", () => {
  it("logs who the leader is when a follower regains contact, even if the leader has not changed", () => {
    const leaderKnown: CoreEvent = { type: "leader", leader: 1, term: 2, reason: "" };
    const preCandidate: CoreEvent = {
      type: "role",
      role: "pre-candidate",
      term: 2,
      reason: "",
      votes: [],
    };
    const types = new MemberWatchFixture(2).handleCoreEvents(
      leaderKnown,
      preCandidate,
      { ...leaderKnown, leader: null },
      leaderKnown,
      leaderKnown,
    );
    expect(types).toEqual(["leader changed", "ready", "leader unreachable", "leader changed"]);
  });

  it("lists the unreachable members while there is no leader", () => {
    const fixture = new MemberWatchFixture(1, { role: "pre-candidate", leader: null });
    fixture.lastContactMs = { 3: 5_000 };
    expect(fixture.checkDiagnostics(5_000)).toMatchObject([{ type: "undiscovered", ids: [2] }]);
    expect(fixture.checkDiagnostics(6_000)).toMatchObject([
      { type: "no quorum", peers: [{ id: 2 }, { id: 3 }], quorum: 2, voters: 3 },
    ]);
  });

  it("reports only the latest membership change while a follower catches up on old entries", () => {
    const fixture = new MemberWatchFixture(2, { role: "follower" });
    const commit = (index: number) => {
      const configuration = { ...leaderOfThree.configuration, index };
      fixture.status = { ...fixture.status, configuration, commitIndex: index };
      return fixture.handleCoreEvents({
        type: "configuration",
        configuration,
        reason: "committed",
      });
    };
    fixture.leaderCommitIndex = 90;
    expect([
      ...commit(20),
      ...fixture.checkEvents(100),
      ...commit(50),
      ...fixture.checkEvents(200),
    ]).toEqual([]);
    fixture.status = { ...fixture.status, commitIndex: 90 };
    expect(fixture.checkEvents(300)).toMatchObject([
      { type: "members changed", configuration: { index: 50 } },
    ]);
    expect(fixture.checkEvents(400)).toEqual([]);
    expect(commit(91)).toEqual(["members changed"]);
  });

  it("reports a configuration that is committed at the index of an overwritten one", () => {
    const original = leaderOfThree.configuration;
    const configuration = { ...original, index: 50 };
    const types = new MemberWatchFixture(2, { configuration }).handleCoreEvents(
      { type: "configuration", configuration: original, reason: "rolled back" },
      { type: "configuration", configuration: original, reason: "committed" },
      { type: "configuration", configuration, reason: "committed" },
    );
    expect(types).toEqual(["members changed"]);
  });

  it("reports overwritten entries, unless corruption hides their terms", () => {
    const terms = { localEntryTerm: 1, leaderEntryTerm: 2 };
    const event = { type: "truncated", firstIndex: 4, lastIndex: 5, ...terms } as const;
    expect(new MemberWatchFixture(2).handleCoreEvents(event)).toEqual(["truncated"]);
    expect(new MemberWatchFixture(2, {}, false).handleCoreEvents(event)).toEqual([]);
  });

  it("reports a member's data loss both on that member and on the leader", () => {
    const expected = { type: "voting disabled", peers: [{ id: 3 }], lostData: true };
    expect(
      new MemberWatchFixture(1, { peers: [progress(3, 0, "lost data")] }).checkDiagnostics(0),
    ).toMatchObject([expected]);
    const reason = "this disk lost entry 5";
    expect(
      new MemberWatchFixture(3, {
        votingDisabledReason: reason,
        hasLostData: true,
      }).checkDiagnostics(0),
    ).toMatchObject([{ ...expected, reason }]);
  });
});

describe("MemberWatch without a quorum", () => {
  const role = { type: "role", term: 2, reason: "", votes: [] } as const;
  const newLeader: CoreEvent = { type: "leader", leader: 2, term: 3, reason: "" };

  it("reports the loss of the quorum immediately, and only once, when the leader steps down", () => {
    const fixture = new MemberWatchFixture(1);
    fixture.handleCoreEvents({ ...role, role: "leader" });
    fixture.status = { ...fixture.status, role: "follower", leader: null };
    fixture.handleCoreEvents({ ...role, role: "follower" });
    expect(fixture.checkEvents(5_100)).toMatchObject([{ diagnostic: { type: "no quorum" } }]);
    expect(fixture.checkEvents(5_200)).toEqual([]);
    expect(fixture.handleCoreEvents(newLeader)).toEqual(["leader changed", "quorum restored"]);
  });

  it.each([
    [true, ["leader changed", "quorum restored", "ready"]],
    [false, ["leader changed", "ready"]],
  ])(
    "logs the return of the quorum only if a follower has logged the loss of the quorum (loss logged: %s)",
    (isLogged, types) => {
      const fixture = new MemberWatchFixture(1, { role: "follower", leader: null });
      expect(fixture.checkEvents(4_000)).toEqual([]);
      if (isLogged) fixture.reported.push(...fixture.checkDiagnostics(4_100));
      expect(fixture.handleCoreEvents(newLeader)).toEqual(types);
    },
  );
});
