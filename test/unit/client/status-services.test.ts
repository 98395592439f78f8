/** Tests what `raft status` and `/readyz` conclude from the reports of the nodes' services. */

import { describe, expect, it } from "vitest";
import { diagnoseCluster } from "../../../src/client/status-diagnostics.ts";
import { mergeStatus } from "../../../src/client/status.ts";
import { clusterReadiness, nodeReadiness } from "../../../src/http/readiness.ts";
import type { NodeReport, ServiceReport } from "../../../src/protocol/status-report.ts";
import { KEY, nodeReportOf, peerReportOf } from "../../support/client/sample-messages.ts";

const USAGE = {
  dataBytes: 79,
  quotaBytes: 100,
  isRefusingWrites: false,
  keys: 1,
  leases: 0,
  watches: 0,
  memoryLimitBytes: 8e9,
};
const STORE = { name: "kv", id: 2, version: 1, snapshot: null, retainedBytes: 0 };
const address = "http://127.0.0.1:2379";

type Fields = Partial<NodeReport>;
const running = (service: Partial<ServiceReport> = {}): Fields => ({
  services: [
    {
      kind: "store",
      address: null,
      state: "serving",
      restarts: 0,
      problem: null,
      stoppedAt: null,
      store: USAGE,
      ...service,
    },
  ],
});
const SERVING = running();
const DOWN = running({ state: "down", store: null });
const LOADING = running({ state: "loading", store: null });
const WAITING = running({ state: "waiting" });
const FILLING = running({ store: { ...USAGE, dataBytes: 80 } });
const FULL = running({ store: { ...USAGE, dataBytes: 98, isRefusingWrites: true } });
const SMALL = running({ store: { ...USAGE, memoryLimitBytes: 1e6 } });
const NO_STORE = { services: [], stateMachines: [] };

/** Returns the reports of a cluster with a store, in which node 1 is the leader. */
function reportsOf(first: Fields, others: Fields): NodeReport[] {
  return [1, 2, 3].map((id) =>
    nodeReportOf(id, {
      role: id === 1 ? "leader" : "follower",
      leader: 1,
      leaderSinceMs: 60_000,
      peers: [1, 2, 3].filter((other) => other !== id).map((other) => peerReportOf(other)),
      stateMachines: [STORE],
      ...(id === 1 ? first : others),
    }),
  );
}

const merge = (reports: NodeReport[]) =>
  mergeStatus(
    reports.map((report) => ({ report, rttMs: 1, heartbeatMs: 50 })),
    KEY,
  );

describe("the status of a cluster with services", () => {
  it.each<[string, Fields, Fields, string[]]>([
    ["the store is 79% full", SERVING, SERVING, []],
    ["the store is 80% full", FILLING, FILLING, ["store filling"]],
    ["two followers have too little memory", SERVING, SMALL, ["store memory low"]],
    ["there is no store", NO_STORE, NO_STORE, []],
    ["a service without a port loads while others serve", LOADING, SERVING, []],
    ["a service has yet to notice a new leader", { ...WAITING, leaderSinceMs: 900 }, SERVING, []],
    ["only a lagging node has a full store", { ...FULL, commitIndex: 3 }, SERVING, []],
  ])("is healthy if %s", (_, first, others, types) => {
    const status = merge(reportsOf(first, others));
    expect([status.healthy, diagnoseCluster(status).map(({ type }) => type)]).toEqual([
      true,
      types,
    ]);
  });

  const down = { type: "service down" };
  const stopped = { type: "store stopped", problem: "index 9", restoreIndex: 7 };
  const STOPPED = running({
    state: "down",
    store: null,
    problem: "index 9\nThe remedy.",
    stoppedAt: { index: 9, restoreIndex: 7 },
  });
  const unavailable = (cause: string) => ({ type: "store unavailable", cause });
  it.each<[string, Fields, Fields, object[]]>([
    ["the store refuses writes", FULL, FULL, [{ type: "store full" }]],
    ["one service is down", DOWN, SERVING, [{ ...down, peer: { id: 1 } }]],
    ["a service cannot reach its node's leader", WAITING, SERVING, [down]],
    [
      "an etcd port is loading",
      running({ state: "loading", address }),
      SERVING,
      [{ type: "store loading" }],
    ],
    [
      "a service is loading after a crash",
      running({ state: "loading", restarts: 1 }),
      SERVING,
      [{ type: "store loading" }],
    ],
    ["all services are loading", LOADING, LOADING, [unavailable("loading")]],
    ["all services are down", DOWN, DOWN, [unavailable("down"), down, down, down]],
    [
      "all services have stopped at an entry",
      STOPPED,
      STOPPED,
      [unavailable("down"), { ...stopped, ids: [1, 2, 3], isStillServed: false }],
    ],
    ["one service has stopped", STOPPED, SERVING, [{ ...stopped, ids: [1], isStillServed: true }]],
    ["no node can run services", {}, {}, [unavailable("embedded")]],
  ])("is not healthy if %s", (_, first, others, diagnostics) => {
    const status = merge(reportsOf(first, others));
    expect(status.healthy).toBe(false);
    expect(diagnoseCluster(status)).toMatchObject(diagnostics);
  });

  it("ignores the services of a non-member", () => {
    expect(merge([...reportsOf(SERVING, SERVING), nodeReportOf(9, DOWN)]).healthy).toBe(true);
  });
});

describe("the readiness of a gateway", () => {
  it("fails if a service of its own node is down, and only warns if it has no node", () => {
    const reports = reportsOf(DOWN, SERVING);
    const problems = ["The store service of node 1 is down."];
    expect(nodeReadiness(reports[0]!)).toEqual({ failures: problems, warnings: [] });
    expect(clusterReadiness(reports)).toEqual({ failures: [], warnings: problems });
  });

  it("fails without a node if no node can serve the store", () => {
    expect(clusterReadiness(reportsOf(DOWN, DOWN)).failures).toEqual([
      "No node can serve the key-value store.",
    ]);
  });

  it("fails while its own node loads the store, because the other nodes may be loading too", () => {
    expect(nodeReadiness(reportsOf(LOADING, LOADING)[0]!).failures).toHaveLength(1);
  });

  it("only warns about a full store, so that clients can still delete keys", () => {
    const reports = reportsOf(FULL, FULL);
    const expected = { failures: [], warnings: [expect.stringContaining("store is full")] };
    expect([nodeReadiness(reports[0]!), clusterReadiness(reports)]).toEqual([expected, expected]);
  });
});
