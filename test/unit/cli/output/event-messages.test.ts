/** Tests the log messages for node events that the recorded sessions in test/e2e do not cover. */

import { describe, expect, it } from "vitest";
import { createEventFormatter } from "../../../../src/cli/output/event-messages.ts";
import type { NodeEvent } from "../../../../src/node/events.ts";
import { formatEvents } from "../../../support/cli/format-events.ts";
import { localTime, suggestions, LAB_NODES, peer } from "../../../support/cli/sample-data.ts";

const bootstrapped: Extract<NodeEvent, { type: "bootstrapped" }> = {
  type: "bootstrapped",
  cluster: "raft",
  clusterId: "5f3c19ab00112233445566778899aabb",
  initialMembers: [LAB_NODES[1], LAB_NODES[2], LAB_NODES[3]],
  failureTolerance: 1,
  hasMixedUsers: false,
};

const notBootstrapped: NodeEvent = {
  type: "diagnostic",
  diagnostic: { type: "not bootstrapped", ids: [3] },
  durationSeconds: 0,
};

describe("createEventFormatter", () => {
  it("tells the user at startup that the node found existing data and had to switch to a free port", () => {
    const started: NodeEvent = {
      type: "started",
      version: "1.0.0",
      id: 1,
      cluster: "g4",
      clusterId: bootstrapped.clusterId,
      predecessor: null,
      address: { host: "10.0.0.7", port: 7401 },
      auth: "none",
      dataDir: "/home/ana/.local/state/raft/g4/1",
      existingState: { entries: 42, createdAtMs: localTime(14, 5), lastUsedMs: localTime(15, 31) },
      unavailablePort: 7400,
      networkDisk: false,
    };
    const text = formatEvents(1, [[localTime(16, 0), started]]);
    expect(text.split("\n")).toEqual([
      'starting node 1 of cluster "g4" on 10.0.0.7:7401 (raft 1.0.0)',
      "Data directory: /home/ana/.local/state/raft/g4/1 (42 entries, cluster created 14 Nov 14:05, last used 14 Nov 15:31)",
      "No cluster key: anyone on this network can append entries, but not read.",
      "UDP port 7400 is already in use, so this node uses port 7401 instead",
      "The node has saved this choice and will use port 7401 again after a restart.",
    ]);
  });

  // Users rely on the statement of how many nodes may fail, so this test checks the exact text.
  it.each([
    [1, "node 1; it cannot tolerate the failure of any node"],
    [2, "nodes 1 and 2; it cannot tolerate the failure of any node"],
    [5, "nodes 1, 2, 3, 4 and 5; it tolerates the failure of any two nodes"],
  ])(
    "reports how many node failures a newly bootstrapped cluster tolerates (voters: %i)",
    (size, expected) => {
      const initialMembers = Array.from({ length: size }, (_, index) => peer(index + 1));
      const failureTolerance = Math.ceil(size / 2) - 1;
      expect(
        formatEvents(1, [
          [localTime(14, 5), { ...bootstrapped, initialMembers, failureTolerance }],
        ]),
      ).toBe(`bootstrapped cluster "raft" (5f3c19ab) with ${expected}`);
    },
  );

  it("logs a repeated status message only once", () => {
    const formatEvent = createEventFormatter(1, "raft", suggestions, "./raft stop 1");
    expect(formatEvent(notBootstrapped, localTime(14, 5))).toHaveLength(1);
    expect(formatEvent(notBootstrapped, localTime(14, 5, 1))).toEqual([]);
    const [ready] = formatEvent({ type: "ready" }, localTime(14, 5, 24));
    expect(ready?.message).toMatch(/^ready: [^]*To stop this node:\n {4}\.\/raft stop 1$/);
  });

  it("logs a loss of quorum exactly once for each outage", () => {
    const formatEvent = createEventFormatter(1, "raft", suggestions);
    const diagnostic = {
      type: "no quorum",
      peers: [peer(2), peer(3)],
      quorum: 2,
      voters: 3,
    } as const;
    const lost = { type: "diagnostic", diagnostic, durationSeconds: 0 } as const;
    const restored = { type: "quorum restored", leader: 1, term: 2, outageMs: 900 } as const;
    const events = [
      lost,
      lost,
      restored,
      { type: "diagnostic resolved", diagnostic },
      lost,
    ] as const;
    const names = events
      .flatMap((event) => formatEvent(event, localTime(14, 5)))
      .map(({ event }) => event);
    expect(names).toEqual(["quorum.lost", "quorum.restored", "quorum.lost"]);
  });

  it.each([
    ["10.0.0.8", true],
    ["127.0.0.1", undefined],
  ])("blames a missing network only for peers on other machines: %s", (host, brief) => {
    const formatEvent = createEventFormatter(1, "raft", suggestions);
    formatEvent({ type: "notice", topic: "network down", text: "no network" }, localTime(14, 5));
    const peers = [{ ...peer(2), address: { host, port: 7402 } }];
    const diagnostic = { type: "no quorum", peers, quorum: 2, voters: 2 } as const;
    const event = { type: "diagnostic", diagnostic, durationSeconds: 2 } as const;
    expect(formatEvent(event, localTime(14, 5))[0]?.fields?.["brief"]).toBe(brief);
  });

  it("logs a new retention policy with its age in days", () => {
    const changed: NodeEvent = {
      type: "admin",
      action: {
        type: "retention",
        replacesIndex: 0,
        policy: { bytes: 30e9, ageMs: 30 * 86_400_000 },
      },
      caller: { userHost: "ana@lab-07", address: { host: "10.0.0.7", port: 50_000 }, via: null },
      outcome: { type: "done", firstIndex: null },
    };
    expect(formatEvents(1, [[localTime(14, 5), changed]])).toBe(
      'ana@lab-07 (10.0.0.7) set the retention policy to "maximum size 30 GB, maximum age 30 days"',
    );
  });

  it("limits the log messages about rejected admin requests to 20 during a flood", () => {
    const formatEvent = createEventFormatter(1, "raft", suggestions);
    const request = {
      type: "admin",
      action: { type: "trim", firstEntry: 5 },
      caller: { userHost: null, address: { host: "10.0.0.9", port: 50_000 }, via: null },
    } as const;
    const rejected = { ...request, outcome: { type: "rejected", reason: "forbidden" } } as const;
    const records = Array.from({ length: 1_000 }, () =>
      formatEvent(rejected, localTime(14, 5)),
    ).flat();
    expect(records).toHaveLength(20);
    expect(records.filter(({ message }) => message.includes("not logged"))).toEqual([records[19]]);
    const accepted = { ...request, outcome: { type: "done", firstIndex: 5 } } as const;
    expect(formatEvent(accepted, localTime(14, 5))).toHaveLength(1);
    expect(formatEvent(rejected, localTime(14, 5, 10))).toHaveLength(1);
  });

  it("logs leader.elected if this node won the election, and leader.following otherwise", () => {
    const formatEvent = createEventFormatter(1, "raft", suggestions);
    const won = { type: "leader changed", leader: 1, term: 2, votes: [1, 3] } as const;
    const learned = { type: "leader changed", leader: 2, term: 3, votes: [] } as const;
    const names = [won, learned]
      .flatMap((event) => formatEvent(event, localTime(14, 5)))
      .map(({ event }) => event);
    expect(names).toEqual(["leader.elected", "leader.following"]);
  });

  it("logs the time since the last contact with an unreachable peer", () => {
    const contact = {
      sinceMs: localTime(14, 5) - 760,
      unresponsiveMs: 760,
      stopped: false,
      suspended: null,
    };
    const diagnostic = {
      type: "unreachable",
      peers: [peer(2)],
      voterCounts: null,
      ...contact,
    } as const;
    const records = createEventFormatter(
      1,
      "raft",
      suggestions,
    )({ type: "diagnostic", diagnostic, durationSeconds: 0 }, localTime(14, 5));
    expect(records).toMatchObject([{ event: "peer.unreachable", fields: { durationMs: 760 } }]);
  });
});
