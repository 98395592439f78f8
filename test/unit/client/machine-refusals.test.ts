/** Tests when a client gives up on a cluster without a key that refuses its machine. */

import { describe, expect, it } from "vitest";
import type { Call } from "../../../src/client/call.ts";
import { MachineRefusals } from "../../../src/client/machine-refusals.ts";
import {
  FOREIGN_ADMIN_DETAIL,
  FOREIGN_MACHINE_DETAIL,
  type Rejection,
} from "../../../src/formats/responses.ts";
import type { NodeReport } from "../../../src/formats/status-report.ts";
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

const REMOTE = { host: "10.0.0.2", port: 7_402 };
const REPORT = stub<NodeReport>({
  peers: [
    { member: true, address: REMOTE },
    { member: true, address: { host: "127.0.0.1", port: 7_403 } },
    { member: true, address: null },
    { member: false, address: { host: "10.0.0.5", port: 7_405 } },
  ],
});

/** Returns the refusals of a client that was refused at time 0, and has then dialed all members. */
function afterDialing(localNodes: readonly number[] = []): MachineRefusals {
  const refusals = new MachineRefusals(() => localNodes);
  refuseAll(refusals, 0);
  refusals.handleReport(REPORT, 0);
  return refusals;
}

/** Lets each node in turn reject a call that began at time 0, and returns the resulting codes. */
function refuseAll(refusals: MachineRefusals, nowMs = 1_000, rejection = REFUSAL): string[] {
  const call = stub<Call>({ startedMs: 0 });
  return NODES.map(
    (node) => refusals.handleRejection(rejection, node, call, () => NODES, nowMs).code,
  );
}

describe("MachineRefusals", () => {
  it("gives up once every node has refused, and the members in a report have been dialed", () => {
    const refusals = new MachineRefusals();
    expect(refusals.handleReport(REPORT, 0)).toEqual([]);
    expect([refuseAll(refusals), refusals.needsReport]).toEqual([["busy", "busy"], true]);
    expect(refusals.handleReport(REPORT, 1_000)).toEqual([REMOTE]);
    expect(refuseAll(refusals, 1_100)).toEqual(["busy", "busy"]);
    expect(refuseAll(refusals, 1_200)).toEqual(["forbidden", "forbidden"]);
  });

  it("keeps trying while a node has not refused", () => {
    const nodes = [NODES[0], stub<NodeConnection>({})];
    const call = stub<Call>({ startedMs: 0 });
    const { code } = afterDialing().handleRejection(REFUSAL, nodes[0]!, call, () => nodes, 1_000);
    expect(code).toBe("busy");
  });

  it("gives up an administrative request even on a machine that has a node and gets data", () => {
    const refusals = afterDialing([3]);
    refusals.handleSuccess({ type: "sessions" });
    const denial = { ...REFUSAL, number: FOREIGN_ADMIN_DETAIL };
    expect(refuseAll(refusals, 1_000, denial)).toEqual(["forbidden", "forbidden"]);
  });

  it("keeps trying while the client may still be connecting to further nodes", () =>
    expect(refuseAll(afterDialing(), 50)).toEqual(["busy", "busy"]));

  it("keeps trying on a machine with a node, and names that node", () => {
    const refusals = afterDialing([3]);
    expect(refuseAll(refusals)).toEqual(["busy", "busy"]);
    expect(refusals.reasonSince(0)).toMatch(/only for members\n.*start node 3/);
    expect(refusals.reasonSince(1_001)).toBeNull();
  });

  it("keeps asking for data while any node says that this is an absent member's machine", () => {
    // The nodes of earlier releases send these words too, so they must not change.
    const text = "the address of node 3, which has been absent for over 30 minutes";
    const absent = { ...REFUSAL, text };
    const refusals = afterDialing();
    expect(refuseAll(refusals, 1_000, absent)).toEqual(["busy", "busy"]);
    expect(refuseAll(refusals, 1_100)).toEqual(["busy", "busy"]);
    const denial = { ...absent, number: FOREIGN_ADMIN_DETAIL };
    expect(refuseAll(refusals, 1_200, denial)).toEqual(["forbidden", "forbidden"]);

    refuseAll(refusals, 7_000);
    refusals.handleReport(REPORT, 7_000);
    expect(refuseAll(refusals, 8_000)).toEqual(["forbidden", "forbidden"]);
  });

  it("keeps trying if the client has been served data before, but not only the status", () => {
    const refusals = afterDialing();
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
