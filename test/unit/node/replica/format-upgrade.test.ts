/**
 * Tests a downgrade during a format upgrade. The leader runs a newer release and has just appended
 * an entry that switches to a newer format, but the followers run the older release again.
 */

import { describe, expect, it, vi } from "vitest";
import type * as Format from "../../../../src/protocol/format.ts";
import { encodeFormat } from "../../../../src/protocol/control-command.ts";
import { CURRENT_FORMAT } from "../../../../src/protocol/format.ts";
import { RECORD_KIND } from "../../../../src/protocol/record.ts";
import { FuzzRandom } from "../../../support/fuzz/bytes.ts";
import { ReplicaFixture, type ReplicaNode } from "../../../support/fuzz/replica-fixture.ts";

const NEWER_FORMAT = CURRENT_FORMAT + 100;
const STEP_MS = 10;
/** The number of steps in one minute of simulated time. */
const MAX_STEPS = 6_000;

/** The newest format that is supported by the node that is currently handling a message. */
const release = vi.hoisted(() => ({ newestFormat: 0 }));

vi.mock("../../../../src/protocol/format.ts", async (load) => ({
  ...(await load<typeof Format>()),
  isSupportedFormat: (format: number) => format <= release.newestFormat,
}));

describe("Replica", () => {
  it("abandons an upgrade of the log format if the followers do not support the new format", () => {
    release.newestFormat = NEWER_FORMAT;
    const cluster = new ReplicaFixture(new FuzzRandom(1));
    const isLeader = ({ replica: { core } }: ReplicaNode): boolean =>
      core.role === "leader" && core.termAt(core.commitIndex) === core.term;
    let upgraded: ReplicaNode | null = null;
    const runUntil = (isDone: () => boolean): void => {
      for (let step = 0; !isDone(); step++) {
        expect(step).toBeLessThan(MAX_STEPS);
        cluster.step(STEP_MS);
        for (const sent of cluster.inFlight.splice(0)) {
          release.newestFormat =
            upgraded === null || upgraded === cluster.node(sent.to) ? NEWER_FORMAT : CURRENT_FORMAT;
          cluster.deliver(sent);
        }
        release.newestFormat = NEWER_FORMAT;
      }
    };
    runUntil(() => cluster.nodes.some(isLeader));
    const leader = cluster.nodes.find(isLeader)!;
    upgraded = leader;
    const index =
      leader.replica.proposeInternalEntry(RECORD_KIND.format, encodeFormat(NEWER_FORMAT)) ??
      Infinity;
    expect(leader.replica.log.state.summary.format).toBe(NEWER_FORMAT);
    runUntil(() => cluster.nodes.every(({ replica: { core } }) => core.commitIndex >= index));
    expect(cluster.nodes.map(({ replica }) => replica.log.state.summary.format)).toEqual([
      CURRENT_FORMAT,
      CURRENT_FORMAT,
      CURRENT_FORMAT,
    ]);
    expect(isLeader(leader)).toBe(false);
  });
});
