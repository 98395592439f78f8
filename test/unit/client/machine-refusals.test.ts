/** Tests when a client gives up on a cluster without a key that refuses its machine. */

import { describe, expect, it } from "vitest";
import type { Call } from "../../../src/client/call.ts";
import { MachineRefusals } from "../../../src/client/machine-refusals.ts";
import { FOREIGN_MACHINE_DETAIL, type Rejection } from "../../../src/formats/responses.ts";
import type { NodeConnection } from "../../../src/network/transport/types.ts";
import { stub } from "../../support/stub.ts";

const REFUSAL: Rejection = {
  type: "rejected",
  code: "forbidden",
  text: "only for members",
  leader: null,
  number: FOREIGN_MACHINE_DETAIL,
};
const NODES = [stub<NodeConnection>({}), stub<NodeConnection>({})] as const;

/** Lets each node in turn reject a call that began at time 0, and returns the resulting codes. */
function refuseAll(refusals: MachineRefusals, nowMs = 1_000, rejection = REFUSAL): string[] {
  const call = stub<Call>({ startedMs: 0 });
  return NODES.map(
    (node) => refusals.handleRejection(rejection, node, call, () => NODES, nowMs).code,
  );
}

describe("MachineRefusals", () => {
  it("gives up once every node has refused", () =>
    expect(refuseAll(new MachineRefusals())).toEqual(["busy", "forbidden"]));

  it("keeps trying while the client may still be connecting to further nodes", () =>
    expect(refuseAll(new MachineRefusals(), 50)).toEqual(["busy", "busy"]));

  it("keeps trying on a machine with a node, and names that node", () => {
    const refusals = new MachineRefusals(() => [3]);
    expect(refuseAll(refusals)).toEqual(["busy", "busy"]);
    expect(refusals.reasonSince(0)).toMatch(/only for members\n.*start node 3/);
    expect(refusals.reasonSince(1_001)).toBeNull();
  });

  it("keeps trying if the client has been served data before, but not only the status", () => {
    const refusals = new MachineRefusals();
    refusals.handleSuccess({ type: "leader" });
    expect(refuseAll(refusals)).toContain("forbidden");
    refusals.handleSuccess({ type: "sessions" });
    expect(refusals.reasonSince(0)).toBeNull();
    expect(refuseAll(refusals)).toEqual(["busy", "busy"]);
  });

  it("leaves any other denial final", () => {
    const denial = { ...REFUSAL, number: null };
    expect(refuseAll(new MachineRefusals(() => [3]), 50, denial)).toEqual([
      "forbidden",
      "forbidden",
    ]);
  });
});
