/** Tests the output of `raft up --local`, where several nodes log to one terminal. */

import { describe, expect, it } from "vitest";
import { withoutDuplicates } from "../../../../src/cli/up/demo.ts";
import { formatEvents } from "../../../support/cli/format-events.ts";
import { localTime, peer } from "../../../support/cli/sample-data.ts";

describe("raft up --local output", () => {
  it("logs an election only once if several nodes report it at about the same time", () => {
    const lines: string[] = [];
    let nowMs = 0;
    const log = withoutDuplicates(({ message }) => void lines.push(message), {
      monotonicMs: () => nowMs,
    });
    const reportLeader = (node: number, term: number): void =>
      log({
        event: node === 2 ? "leader.elected" : "leader.following",
        message: `node ${node}, term ${term}`,
        fields: { node, term },
      });
    reportLeader(2, 1);
    reportLeader(1, 1);
    reportLeader(1, 2);
    nowMs = 60_000;
    reportLeader(3, 2);
    expect(lines).toEqual(["node 2, term 1", "node 1, term 2", "node 3, term 2"]);
  });

  it.each(["log.committed", "raft.state", "raft.message"] as const)(
    "keeps the same %s of each node",
    (event) => {
      const nodes: unknown[] = [];
      const log = withoutDuplicates(({ fields }) => void nodes.push(fields?.["node"]), {
        monotonicMs: () => 0,
      });
      for (const node of [2, 3]) log({ event, message: "the same text", fields: { node } });
      expect(nodes).toEqual([2, 3]);
    },
  );

  it("prints startup messages about the whole cluster instead of about individual nodes", () => {
    const startedEvent = (id: number) =>
      ({
        type: "started",
        version: "1.0.0",
        id,
        cluster: "local",
        clusterId: null,
        predecessor: null,
        address: { host: "127.0.0.1", port: 7_400 + id },
        auth: "key",
        dataDir: `/home/ana/lab/${id}`,
        existingState: null,
        unavailablePort: id === 2 ? 7_402 : null,
        networkDisk: false,
      }) as const;
    const outputs = [1, 2].map((id) => {
      const diagnostic = { type: "not bootstrapped", ids: [3] } as const;
      const events = [
        startedEvent(id),
        { type: "peer connected", peer: peer(3) },
        { type: "diagnostic", diagnostic, durationSeconds: 0 },
        { type: "ready" },
      ] as const;
      const timedEvents = events.map((event) => [localTime(14, 5, 24), event] as const);
      return formatEvents(id, timedEvents, true);
    });
    const text = [
      'starting cluster "local" on this machine (raft 1.0.0)',
      "Data directory: /home/ana/lab (new)",
      "Nodes and clients authenticate with a cluster key.",
      "ready: the cluster accepts requests (press Ctrl-C to stop it)",
      "Try it in another terminal:",
      '    ./raft send --cluster raft "hello"',
      "    ./raft status --cluster raft",
    ].join("\n");
    expect(outputs).toEqual([text, text]);
  });
});
