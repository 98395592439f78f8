/** Abandons clients in several ways while no cluster is running. The program must then exit. */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { RaftClient, RaftError } from "raft-lan";

const HOUR_MS = 3_600_000;

await assert.rejects(RaftClient.connect({ keyFile: "missing.key" }), { code: "LOOKUP_FAILED" });
await (await RaftClient.connect()).close();

let pending: Promise<unknown>[];
{
  await using client = await RaftClient.connect({ timeoutMs: HOUR_MS, peers: ["localhost:9"] });
  await assert.rejects(client.send("x", { timeoutMs: 300 }), { code: "UNREACHABLE" });
  pending = [
    client.send("x"),
    client.follow().next(),
    client.entry(1),
    client.status(),
    client.leader({ wait: true }),
    client.addMember(4),
    client.replicate("counter", { initial: () => ({}), apply: () => null }),
    client.withLock("report", () => sleep(HOUR_MS)),
  ].map((call) => assert.rejects(call, RaftError));
  await sleep(50);
}
await Promise.all(pending);
console.log("done");
