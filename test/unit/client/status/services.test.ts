/** Tests what `raft status` and `/readyz` conclude from the reports of the nodes' services. */

import { describe, expect, it } from "vitest";
import { diagnoseStatus } from "../../../../src/client/status/diagnosis.ts";
import { diagnoseCluster } from "../../../../src/client/status/diagnostics.ts";
import { mergeStatus } from "../../../../src/client/status/status.ts";
import { commandMessageContext } from "../../../../src/diagnostics/message-context.ts";
import { clusterReadiness, nodeReadiness } from "../../../../src/http/readiness.ts";
import type {
  NodeReport,
  ServiceReport,
  TlsReport,
} from "../../../../src/formats/status-report.ts";
import { UNUSED_STORE } from "../../../../src/formats/store-log.ts";
import { KEY, nodeReportOf, peerReportOf } from "../../../support/client/sample-messages.ts";

const USAGE = {
  dataBytes: 79,
  quotaBytes: 100,
  isRefusingWrites: false,
  keys: 1,
  leases: 0,
  watches: 0,
  memoryLimitBytes: 8e9,
};
const NOW_MS = Date.UTC(2030, 0);
const DAY_MS = 86_400_000;

type Fields = Partial<NodeReport>;
const running = (service: Partial<ServiceReport> = {}): Fields => ({
  services: [
    {
      kind: "store",
      address: null,
      state: "serving",
      restarts: 0,
      problem: null,
      warnings: [],
      access: null,
      tls: null,
      checksUsers: undefined,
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
const NO_STORE = { services: [], storeState: UNUSED_STORE };

/** Returns the reports of a cluster with a store, in which node 1 is the leader. */
function reportsOf(first: Fields, others: Fields): NodeReport[] {
  return [1, 2, 3].map((id) =>
    nodeReportOf(id, {
      role: id === 1 ? "leader" : "follower",
      leader: 1,
      leaderSinceMs: 60_000,
      peers: [1, 2, 3].filter((other) => other !== id).map((other) => peerReportOf(other)),
      storeState: { ...UNUSED_STORE, firstCommandIndex: 2 },
      ...(id === 1 ? first : others),
    }),
  );
}

const merge = (reports: NodeReport[]) =>
  mergeStatus(
    reports.map((report) => ({ report, rttMs: 1, heartbeatMs: 50, receivedWallMs: NOW_MS })),
    KEY,
  );

describe("the status of a cluster with services", () => {
  it.each<[string, Fields, Fields, string[]]>([
    ["the store is 79% full", SERVING, SERVING, []],
    ["the store is 80% full", FILLING, FILLING, ["store filling"]],
    ["a service has a warning", running({ warnings: ["x"] }), SERVING, ["service warning"]],
    ["two followers have too little memory", SERVING, SMALL, ["store memory low"]],
    ["there is no store", NO_STORE, NO_STORE, []],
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
  const loading = { type: "store loading" };
  const UNCONNECTED = { ...running({ state: "waiting", store: null }), leaderSinceMs: 900 };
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
    ["one service is down", DOWN, SERVING, [{ ...down, peers: [{ id: 1 }] }]],
    ["a service cannot reach its node's leader", WAITING, SERVING, [down]],
    ["one service is loading", LOADING, SERVING, [loading]],
    ["one service is far behind the log", running({ state: "loading" }), SERVING, [loading]],
    ["a new service has not heard from its node", UNCONNECTED, SERVING, [loading]],
    ["two nodes have not started their services yet", SERVING, NO_STORE, [loading]],
    ["two nodes know no leader yet", SERVING, { ...LOADING, leaderSinceMs: null }, [loading]],
    ["all services are loading", LOADING, LOADING, [unavailable("loading"), loading]],
    [
      "all services are down",
      DOWN,
      DOWN,
      [unavailable("down"), { ...down, peers: [{ id: 1 }, { id: 2 }, { id: 3 }] }],
    ],
    [
      "all services have stopped at an entry",
      STOPPED,
      STOPPED,
      [unavailable("down"), { ...stopped, ids: [1, 2, 3], isStillServed: false }],
    ],
    ["one service has stopped", STOPPED, SERVING, [{ ...stopped, ids: [1], isStillServed: true }]],
  ])("is not healthy if %s", (_, first, others, diagnostics) => {
    const status = merge(reportsOf(first, others));
    expect(status.healthy).toBe(false);
    expect(diagnoseCluster(status)).toMatchObject(diagnostics);
  });

  it.each<[string, number, Fields]>([
    ["store full", 2, FULL],
    ["service down", 2, DOWN],
    ["unreachable", 2, STOPPED],
    ["unreachable", 1, DOWN],
  ])("ranks %s first if %i of 3 nodes run and their store fails", (type, count, fields) => {
    const reports = reportsOf(fields, fields)
      .slice(0, count)
      .map((report) => ({ ...report, peers: report.peers.filter(({ id }) => id <= count) }));
    const context = commandMessageContext("raft");
    expect(diagnoseStatus(merge(reports), context)[0]?.type).toBe(type);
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

  it("succeeds while the loaded store of its own node lags behind the log", () => {
    const lagging = running({ state: "loading" });
    expect(nodeReadiness(reportsOf(lagging, SERVING)[0]!).failures).toEqual([]);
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

describe("the status of a cluster with wrong clocks or certificates", () => {
  /** Returns the fields of a node whose clock is `days` ahead of the client's. */
  const at = (days: number, tls: TlsReport | null = null, logDays: number | null = null) => ({
    ...running({ tls }),
    clock: {
      wallMs: NOW_MS + days * DAY_MS,
      laterLogTimeMs: logDays === null ? null : NOW_MS + logDays * DAY_MS,
    },
  });
  const own = (dateRejection: TlsReport["dateRejection"] = null) => ({
    certificates: [],
    dateRejection,
    revocationsAt: undefined,
    previousKeyClients: undefined,
  });
  const dated = (from: number, to: number, isRequired = true, tls: TlsReport = own()) => {
    const [validFromMs, validToMs] = [NOW_MS + from * DAY_MS, NOW_MS + to * DAY_MS];
    const certificate = { file: "ca", subject: "", validFromMs, validToMs, isRequired } as const;
    return { ...tls, certificates: [certificate] };
  };
  const RIGHT = at(0);

  it.each<[string, Fields, Fields, boolean, string[]]>([
    ["a clock is a minute ahead", at(1 / 1_440), RIGHT, true, []],
    ["a clock is an hour ahead", at(1 / 24, own()), RIGHT, true, ["clock offset 1"]],
    ["two clocks are behind", RIGHT, at(-200, own(), 0), true, ["clock offset 2,3"]],
    ["all clocks differ", at(9), at(-9), true, ["clock offset 1", "clock offset 2,3"]],
    ["all clocks were set back", at(0, null, 9), at(0, null, 9), true, ["clock set back 1,2,3"]],
    ["a plain port is 20 years ahead", at(7_305), RIGHT, true, ["clock offset 1"]],
    ["a TLS port is 20 years ahead", at(7_305, own()), RIGHT, false, ["clock offset 1"]],
    ["two are 20 years ahead", RIGHT, at(7_305, own()), false, ["clock offset 2,3"]],
    ["the client is 20 years behind", at(7_305, own()), at(7_305), true, ["clock offset 1,2,3"]],
    ["a fast clock has rejected a client", at(9, own("expired")), RIGHT, false, ["clock offset 1"]],
    ["a slow clock is not the cause", at(-9, own("expired")), RIGHT, true, ["clock offset 1"]],
    ["a certificate has 31 days left", at(0, dated(-1, 31)), RIGHT, true, []],
    ["all have 29 days left", at(0, dated(-1, 29)), at(0, dated(-1, 29)), true, ["expiring 1,2,3"]],
    ["a certificate has expired", at(0, dated(-9, -1)), RIGHT, false, ["expired 1"]],
    ["a certificate is not valid yet", at(0, dated(1, 99)), RIGHT, false, ["premature 1"]],
    ["a spare CA has expired", at(0, dated(-9, -1, false)), RIGHT, true, ["expired 1"]],
    ["it had clients", at(0, dated(-9, -1, false, own("expired"))), RIGHT, false, ["expired 1"]],
    [
      "a clock hides an expiry",
      at(-5, dated(-9, -1)),
      RIGHT,
      false,
      ["clock offset 1", "expired 1"],
    ],
    ["only the client sees one", at(-99, dated(-999, -1)), at(-99), true, ["clock offset 1,2,3"]],
  ])("is right if %s", (_, first, others, isHealthy, expected) => {
    const status = merge(reportsOf(first, others));
    const found = diagnoseCluster(status).map(
      (each) => `${"state" in each ? each.state : each.type} ${"ids" in each && each.ids.join()}`,
    );
    expect([status.healthy, found]).toEqual([isHealthy, expected]);
  });
});
