/** Tests when the status says that a node still accepts a key which the members have dropped. */

import { describe, expect, it } from "vitest";
import { acceptsDroppedKey, diagnoseKeyRotation } from "../../../../src/client/status/keys.ts";
import type { NodeStatus } from "../../../../src/client/types.ts";
import type { NodeReport, ServiceReport } from "../../../../src/formats/status-report.ts";
import { stub } from "../../../support/stub.ts";

/** Returns a report from a cluster whose only member is node 1. */
function reportOf(id: number, [current, previous]: readonly string[], isPortRotating = false) {
  const tls = { previousKeyClients: isPortRotating ? [] : undefined };
  return {
    ...{ id, incarnation: "a", commitIndex: 1, state: id === 1 ? "member" : "non-member" },
    configuration: id === 1 ? { index: 1, members: [{ id, incarnation: "a" }] } : null,
    keys: { current, previous: previous ?? null, file: "raft.key", previousKeyHosts: [] },
    services: [{ kind: "http", tls } as ServiceReport],
  } as unknown as NodeReport;
}

function statusOf(...reports: NodeReport[]) {
  return { bootstrapped: true, nodes: [stub<NodeStatus>({ id: 1, member: "voter" })], reports };
}

describe("acceptsDroppedKey", () => {
  it.each([
    ["a finished rotation", false, [reportOf(1, ["new"]), reportOf(4, ["new"])]],
    ["a running rotation", false, [reportOf(1, ["new", "old"], true)]],
    ["a port that lags behind its node", true, [reportOf(1, ["new"], true)]],
    ["a non-member that lags", true, [reportOf(1, ["new"]), reportOf(4, ["new", "old"], true)]],
    [
      "a non-member that is ahead",
      false,
      [reportOf(1, ["old"]), reportOf(4, ["new", "old"], true)],
    ],
  ])("judges %s", (_, expected, reports) => {
    expect(acceptsDroppedKey(statusOf(...reports))).toBe(expected);
  });
});

describe("diagnoseKeyRotation", () => {
  it("names a non-member that still accepts the dropped key", () => {
    const status = statusOf(reportOf(1, ["new"]), reportOf(4, ["new", "old"]));
    expect(diagnoseKeyRotation(status)).toMatchObject({
      step: "drop",
      source: { id: 1 },
      nodes: [{ id: 1 }, { id: 4 }],
    });
  });
});
