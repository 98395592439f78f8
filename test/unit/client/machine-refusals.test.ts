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

const ABSENT_REPORT = { ...REPORT, absentMemberId: 3 };

/** Returns the refusals of a client that was refused at time 0, and has then dialed all members. */
function afterDialing(localNodes: readonly number[] = []): MachineRefusals {
  const refusals = new MachineRefusals(() => localNodes);
  refuseAll(refusals, 0);
  answerQueries(refusals, 0);
  return refusals;
}

/** Lets each node that the client must ask send a report, and returns the addresses to dial. */
function answerQueries(
  refusals: MachineRefusals,
  nowMs: number,
  reportOf: (node: NodeConnection) => NodeReport = () => REPORT,
) {
  return refusals
    .takeNodesToQuery()
    .flatMap((node) => refusals.handleReport(reportOf(node), node, nowMs));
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
    expect(refusals.handleReport(REPORT, NODES[0], 0)).toEqual([]);
    expect(refuseAll(refusals)).toEqual(["busy", "busy"]);
    expect(answerQueries(refusals, 1_000)).toEqual([REMOTE, REMOTE]);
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
    const refusals = new MachineRefusals();
    const reportOf = (node: NodeConnection) => (node === NODES[1] ? ABSENT_REPORT : REPORT);
    for (const nowMs of [0, 5_000]) {
      expect(refuseAll(refusals, nowMs)).toEqual(["busy", "busy"]);
      answerQueries(refusals, nowMs, reportOf);
      expect(refuseAll(refusals, nowMs + 1_000)).toEqual(["busy", "busy"]);
    }
    const denial = { ...REFUSAL, number: FOREIGN_ADMIN_DETAIL };
    expect(refuseAll(refusals, 6_000, denial)).toEqual(["forbidden", "forbidden"]);
    expect(refuseAll(refusals, 6_000)).toEqual(["busy", "busy"]);

    // The member may just have started, so one round of reports without it is not enough.
    const refuseAfterReports = (nowMs: number) => {
      refuseAll(refusals, nowMs);
      answerQueries(refusals, nowMs);
      return refuseAll(refusals, nowMs + 1_000);
    };
    expect(refuseAfterReports(10_000)).toEqual(["busy", "busy"]);
    expect(refuseAfterReports(15_000)).toEqual(["forbidden", "forbidden"]);
  });

  it("waits for the report of a node that connects later, and asks again if it is lost", () => {
    const refusals = afterDialing();
    const late = stub<NodeConnection>({});
    const call = stub<Call>({ startedMs: 0 });
    const refuse = (nowMs: number) => [
      refusals.handleRejection(REFUSAL, late, call, () => [...NODES, late], nowMs).code,
      refusals.takeNodesToQuery().map((node) => node === late),
    ];
    expect(refuse(1_000)).toEqual(["busy", [true]]);
    // Other calls in flight cause no further queries.
    expect(refuse(1_001)).toEqual(["busy", []]);
    expect(refuse(2_000)).toEqual(["busy", [true]]);
    refusals.handleReport(ABSENT_REPORT, late, 2_000);
    expect(refuse(3_000)).toEqual(["busy", []]);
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
