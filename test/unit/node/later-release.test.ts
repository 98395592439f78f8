/** A leader of a later release whose followers were set back to the one before, when it had just
 *  written what they do not know. */

import { expect, it, vi } from "vitest";
import type * as Format from "../../../src/protocol/format.ts";
import { encodeFormat } from "../../../src/protocol/control-command.ts";
import { CURRENT_FORMAT } from "../../../src/protocol/format.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import { FuzzRandom } from "../../support/fuzz/bytes.ts";
import { ReplicaFixture, type ReplicaNode } from "../../support/fuzz/replica-fixture.ts";

const LATER = CURRENT_FORMAT + 100;
const STEP_MS = 10;
/** A minute of the world. */
const STEPS_MAX = 6_000;

/** The newest format that the node at work knows. */
const release = vi.hoisted(() => ({ knows: 0 }));

vi.mock("../../../src/protocol/format.ts", async (load) => ({
  ...(await load<typeof Format>()),
  isSupportedFormat: (format: number) => format <= release.knows,
}));

it("they refuse that record, elect another leader, and it is taken back", () => {
  release.knows = LATER;
  const world = new ReplicaFixture(new FuzzRandom(1));
  const isLeader = ({ replica: { core } }: ReplicaNode): boolean =>
    core.role === "leader" && core.termAt(core.commitIndex) === core.term;
  let later: ReplicaNode | null = null;
  const until = (isDone: () => boolean): void => {
    for (let step = 0; !isDone(); step++) {
      expect(step).toBeLessThan(STEPS_MAX);
      world.step(STEP_MS);
      for (const sent of world.inFlight.splice(0)) {
        release.knows = later === null || later === world.node(sent.to) ? LATER : CURRENT_FORMAT;
        world.deliver(sent);
      }
      release.knows = LATER;
    }
  };
  until(() => world.nodes.some(isLeader));
  const leader = world.nodes.find(isLeader)!;
  later = leader;
  const index =
    leader.replica.proposeInternalEntry(RECORD_KIND.format, encodeFormat(LATER)) ?? Infinity;
  expect(leader.replica.log.state.summary.format).toBe(LATER);
  until(() => world.nodes.every(({ replica: { core } }) => core.commitIndex >= index));
  expect(world.nodes.map(({ replica: member }) => member.log.state.summary.format)).toEqual([
    CURRENT_FORMAT,
    CURRENT_FORMAT,
    CURRENT_FORMAT,
  ]);
  expect(isLeader(leader)).toBe(false);
});
