/** Pins the keys of the counters that a node sends to a gateway of another release. */

import { describe, expect, it } from "vitest";
import { Histogram } from "../../../../src/base/histogram.ts";
import { decodeSnapshot, encodeSnapshot } from "../../../../src/cli/up/snapshot-json.ts";
import { formatMetrics } from "../../../../src/http/metrics.ts";
import type { ParentStatus } from "../../../../src/http/parent-node.ts";
import { nodeReportOf } from "../../../support/client/sample-messages.ts";

const NO_CORRUPTION = { found: 0, repaired: 0, unrepaired: 0 };
const SNAPSHOT: ParentStatus = {
  report: nodeReportOf(1),
  measures: {
    longestSilenceMs: 0,
    leaderChanges: 0,
    syncs: new Histogram([1]),
    appends: new Histogram([1]),
  },
  metrics: {
    reachableVoters: 1,
    rejectedAppends: { "last index mismatch": 1 },
    dropped: { "wrong cluster or key": 2, replayed: 3, "send queue full": 4 },
    queueDrops: 0,
    corruption: { entries: NO_CORRUPTION, header: NO_CORRUPTION },
    lastClientIndex: 0,
    consumers: [],
  },
};
const FROZEN_COUNTERS = {
  rejectedAppends: { "if last": 1 },
  dropped: { "other cluster or key": 2, replayed: 3, "chunk streams full": 4 },
};

describe("encodeSnapshot (sends a node's metrics to the HTTP gateway)", () => {
  it("keeps the JSON keys of the counters unchanged, so that an older gateway can read them", () => {
    expect(JSON.parse(encodeSnapshot(SNAPSHOT))).toMatchObject({ metrics: FROZEN_COUNTERS });
  });
});

describe("decodeSnapshot (reads a node's metrics in the HTTP gateway)", () => {
  it("exports the counters with the correct Prometheus labels even if the node runs an older release", async () => {
    const line = JSON.stringify({
      ...(JSON.parse(encodeSnapshot(SNAPSHOT)) as object),
      metrics: { ...SNAPSHOT.metrics, ...FROZEN_COUNTERS },
    });
    const text = await formatMetrics(decodeSnapshot(line), "1.0.0");
    expect(text).toContain('raft_appends_rejected_total{reason="if_last_mismatch"} 1');
    expect(text).toContain('raft_datagrams_dropped_total{reason="wrong_key"} 2');
    expect(text).toContain('raft_datagrams_dropped_total{reason="duplicate"} 3');
    expect(text).toContain('raft_datagrams_dropped_total{reason="malformed"} 0');
  });
});
