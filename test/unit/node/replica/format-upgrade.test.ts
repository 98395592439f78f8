/** Tests when a leader raises the format of the log, and what it does about older members. */

import { beforeEach, describe, expect, it, vi } from "vitest";
import type * as Format from "../../../../src/formats/format.ts";
import { encodeBackup, encodeFormat } from "../../../../src/formats/control-command.ts";
import { CURRENT_FORMAT, FIRST_FORMAT, formatToVersion } from "../../../../src/formats/format.ts";
import { RECORD_KIND, recordHeadersOf } from "../../../../src/formats/record.ts";
import type { Response } from "../../../../src/formats/responses.ts";
import { ReplicaFixture, type ReplicaNode } from "../../../support/node/replica-fixture.ts";

const STEP_MS = 10;
/** The number of steps in one minute of simulated time. */
const MAX_STEPS = 6_000;

/** The newest format that is supported by the node that is currently handling a message. */
const release = vi.hoisted(() => ({ newestFormat: 0 }));

// The code under test plays the release after the first one.
vi.mock("../../../../src/formats/format.ts", async (load) => {
  const actual = await load<typeof Format>();
  return {
    ...actual,
    CURRENT_FORMAT: actual.FIRST_FORMAT + 1_000,
    isSupportedFormat: (format: number) => format <= release.newestFormat,
  };
});

const NEW = formatToVersion(CURRENT_FORMAT);
const OLD = formatToVersion(FIRST_FORMAT);

beforeEach(() => void (release.newestFormat = CURRENT_FORMAT));

/**
 * Runs three replicas until node 1 has committed its first entry as the leader.
 *
 * @param versions - The release that node 1 sees on each other node, or null if it has had no
 *   recent contact with that node. The test may change these values later.
 */
function setUp(versions: Record<2 | 3, string | null>) {
  const cluster = new ReplicaFixture();
  const { replica, connections } = cluster.node(1);
  for (const id of [2, 3] as const) {
    const connection = connections.get(id)!;
    if (connection.remote.kind !== "node") throw new Error("the peer is not a node");
    Object.defineProperty(connection.remote.hello, "version", { get: () => versions[id] ?? NEW });
    const get = (): number => (versions[id] === null ? -Infinity : cluster.nowMs);
    Object.defineProperty(connection, "lastContactMs", { get });
  }
  cluster.runUntil(() => {
    cluster.inFlight = cluster.inFlight.filter(
      ({ from, frame }) => from === 1 || frame.type !== "raft" || frame.message.type !== "preVote",
    );
    return replica.core.commitIndex > 0;
  });
  const kindsOn = (id: number): readonly number[] =>
    recordHeadersOf(cluster.node(id).replica.log.read(1, 1 << 20)!.bytes).map(({ kind }) => kind);
  const responseTo = (send: (respond: (response: Response) => void) => void): Response => {
    const responses: Response[] = [];
    send((response) => responses.push(response));
    cluster.runUntil(() => responses.length > 0);
    return responses[0]!;
  };
  return { cluster, replica, versions, kindsOn, responseTo };
}

describe("FormatUpgrade", () => {
  it("raises the format on all members if every member is upgraded", () => {
    const { cluster, kindsOn } = setUp({ 2: NEW, 3: NEW });
    cluster.runFor(3_000);
    for (const id of [1, 2, 3]) expect(kindsOn(id)).toEqual([RECORD_KIND.noop, RECORD_KIND.format]);
  });

  it.each([
    ["runs an older release", OLD],
    ["is not connected", null],
  ])("waits while a member %s, and then raises the format once", (_, version) => {
    const { cluster, versions, kindsOn } = setUp({ 2: NEW, 3: version });
    cluster.runFor(3_000);
    expect(kindsOn(1)).toEqual([RECORD_KIND.noop]);
    versions[3] = NEW;
    cluster.runFor(3_000);
    expect(kindsOn(1)).toEqual([RECORD_KIND.noop, RECORD_KIND.format]);
  });

  it("adds a node of an older release only until the format has been raised", () => {
    const { cluster, replica, versions, responseTo } = setUp({ 2: NEW, 3: OLD });
    const { incarnation } = cluster.node(3).self;
    const change = (type: "remove" | "addLearner"): Response =>
      responseTo((respond) => {
        const { index } = replica.core.configuration;
        const request = type === "remove" ? { type, id: 3 } : { type, id: 3, incarnation };
        replica.handleMembershipChange(request, index, respond);
      });
    versions[2] = OLD;
    expect([change("remove").type, change("addLearner").type]).toEqual(["done", "done"]);
    versions[2] = NEW;
    expect(change("remove").type).toBe("done");
    cluster.runFor(2_000);
    expect(change("addLearner")).toMatchObject({
      code: "bad request",
      text: `node 3 runs raft ${OLD}, but the cluster's log requires raft ${NEW} or later; upgrade node 3 first`,
    });
    versions[3] = NEW;
    expect(change("addLearner").type).toBe("done");
  });

  it("reports an older member only if the log has a format that it cannot read", () => {
    expect(setUp({ 2: NEW, 3: OLD }).replica.diagnostics).toEqual([]);
    const { cluster, replica, versions } = setUp({ 2: NEW, 3: NEW });
    cluster.runFor(3_000);
    versions[3] = OLD;
    expect(replica.diagnostics).toEqual([
      { type: "member too old", id: 3, version: OLD, requiredVersion: NEW },
    ]);
  });
});

describe("Replica", () => {
  it("sends the format entry alone to a member that was downgraded just before it", () => {
    const { cluster, replica } = setUp({ 2: NEW, 3: OLD });
    replica.proposeInternalEntry(RECORD_KIND.format, encodeFormat(CURRENT_FORMAT));
    replica.proposeInternalEntry(RECORD_KIND.backup, encodeBackup(1));
    cluster.inFlight = [];
    cluster.step(1);
    const firstAppendTo = (id: number): readonly number[] | undefined =>
      cluster.inFlight
        .flatMap(({ to, frame }) => (to === id && frame.type === "raft" && frame.bytes) || [])
        .map((bytes) => recordHeadersOf(bytes).map(({ kind }) => kind))[0];
    expect(firstAppendTo(2)).toEqual([RECORD_KIND.format, RECORD_KIND.backup]);
    expect(firstAppendTo(3)).toEqual([RECORD_KIND.format]);
  });

  it("abandons an upgrade of the log format if the followers do not support the new format", () => {
    const cluster = new ReplicaFixture();
    const isLeader = ({ replica: { core } }: ReplicaNode): boolean =>
      core.role === "leader" && core.termAt(core.commitIndex) === core.term;
    let upgraded: ReplicaNode | null = null;
    const runUntil = (isDone: () => boolean): void => {
      for (let step = 0; !isDone(); step++) {
        expect(step).toBeLessThan(MAX_STEPS);
        cluster.step(STEP_MS);
        for (const sent of cluster.inFlight.splice(0)) {
          release.newestFormat =
            upgraded === null || upgraded === cluster.node(sent.to) ? CURRENT_FORMAT : FIRST_FORMAT;
          cluster.deliver(sent);
        }
        release.newestFormat = CURRENT_FORMAT;
      }
    };
    runUntil(() => cluster.nodes.some(isLeader));
    const leader = cluster.nodes.find(isLeader)!;
    upgraded = leader;
    const index =
      leader.replica.proposeInternalEntry(RECORD_KIND.format, encodeFormat(CURRENT_FORMAT)) ??
      Infinity;
    expect(leader.replica.log.state.summary.format).toBe(CURRENT_FORMAT);
    runUntil(() => cluster.nodes.every(({ replica: { core } }) => core.commitIndex >= index));
    expect(cluster.nodes.map(({ replica }) => replica.log.state.summary.format)).toEqual([
      FIRST_FORMAT,
      FIRST_FORMAT,
      FIRST_FORMAT,
    ]);
    expect(isLeader(leader)).toBe(false);
  });
});
