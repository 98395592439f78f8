/**
 * Lets an HTTP holder, `withLock` and `raft lock` contend for one lock while leaders and gateways
 * are killed and holders are paused. The history of the store then shows who held the lock at each
 * fenced write.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import type { KvClient } from "../../src/client/kv/types.ts";
import { type ProcessFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { saveElectionRecipe } from "../support/e2e/election-recipe.ts";
import { type GatewayClient, startGateway } from "../support/e2e/http-fixture.ts";
import { signalProcessChain } from "../support/e2e/lock-writer.ts";

const LIBRARY = join(import.meta.dirname, "../../src/index.ts");
/** The rounds continue until each holder has been paused, which usually takes three. */
const MIN_ROUNDS = 4;
const MAX_ROUNDS = 12;
/** The time after which a wait counts as hung. A few TTLs and elections fit into it. */
const HANG_MS = 90_000;
const hasPrograms = ["python3", "curl"].every((program) => Bun.which(program) !== null);

/**
 * Starts one contender of each kind. Each writes its token to the key `by/KIND` in a loop, and
 * sleeps between its check of the lock and the write, so that a pause makes the write stale.
 */
function startContenders(fixture: ProcessFixture, gateways: readonly GatewayClient[]) {
  const { directory, cluster, multicastPort } = fixture;
  const start = (program: string, name: string, code: string) => {
    writeFileSync(join(directory, name), code);
    return fixture.start([join(directory, name)], { program });
  };
  saveElectionRecipe(directory, gateways);
  const python = `import time, election
def step(fence, headers):
    time.sleep(0.1)
    election.call("PUT", f"/kv/by/http?{fence}", headers, fence.split("=")[-1])
while True: election.lead("mixed", step)`;
  const javaScript = `import { RaftClient, unauthenticatedKey } from ${JSON.stringify(LIBRARY)};
    const key = unauthenticatedKey("${cluster}");
    const options = { key, loopbackOnly: true, multicastPort: ${multicastPort}, timeoutMs: 30_000 };
    const client = await RaftClient.connect(options);
    const work = async (signal, token) => {
      while (!signal.aborted) {
        await Bun.sleep(100);
        await client.kv.put("by/library", String(token), { lock: { name: "mixed", token } });
      }
    };
    for (;;) await client.withLock("mixed", work, { ttlMs: 5_000 }).catch(() => Bun.sleep(100));`;
  const shell = `while :; do sleep 0.1; curl -s -X PUT -d $RAFT_LOCK_TOKEN \
    -H "Raft-Cluster-Id: $RAFT_CLUSTER_ID" \
    "http://127.0.0.1:${gateways[0]!.port}/kv/by/command?lock=mixed&token=$RAFT_LOCK_TOKEN"; done`;
  return new Map([
    ["by/http", start("python3", "holder.py", python)],
    ["by/library", start(process.execPath, "holder.mjs", javaScript)],
    [
      "by/command",
      fixture.start(["lock", "mixed", "--ttl", "5s", "--restart", "--", "sh", "-c", shell]),
    ],
  ]);
}

/** Waits for a fenced write from now on whose token is above `minToken`. */
async function nextWrite(kv: KvClient, minToken = 0): Promise<{ key: string; token: number }> {
  for await (const event of kv.watch({ prefix: "by/" }, { signal: AbortSignal.timeout(HANG_MS) }))
    if (event.type === "put" && Number(event.value) > minToken)
      return { key: event.key, token: Number(event.value) };
  throw new Error(`no holder with a token above ${minToken} writes`);
}

/** Replays all changes, and expects each fenced write to have the token of the oldest key. */
async function expectOnlyHoldersWrote(kv: KvClient): Promise<void> {
  await kv.put("end", "");
  const queue = new Map<string, number>();
  for await (const event of kv.watch({ prefix: "" }, { from: 1 })) {
    const { key, revision } = event;
    if (key === "end") return;
    if (event.type === "delete") queue.delete(key);
    else if (key.startsWith("locks/")) queue.set(key, event.createRevision);
    else expect(Number(event.value), `${key} at ${revision}`).toBe(Math.min(...queue.values()));
  }
}

describe.skipIf(process.platform !== "linux" || !hasPrograms)(
  "a lock with all kinds of holders",
  () => {
    it(
      "accepts no write of a former holder, and is blocked by no abandoned request",
      { timeout: 600_000 },
      async () => {
        const fixture = await startCluster(3);
        const client = await fixture.client({ timeoutMs: HANG_MS });
        const { kv } = client;
        const [first, second] = [
          await startGateway(fixture, "--http-kv"),
          await startGateway(fixture, "--http-kv"),
        ];
        const contenders = startContenders(fixture, [first.api, second.api]);
        const abandonRequest = (api: GatewayClient) =>
          api.open("POST /locks/mixed?ttl=5s&wait=20s HTTP/1.1\r\nHost: localhost\r\n\r\n").pause();
        const signalHolder = (key: string, signal: NodeJS.Signals) =>
          signalProcessChain(contenders.get(key)!.pid, [0, 1, 2], signal);
        const neverPaused = new Set(contenders.keys());
        onTestFinished(() => {
          for (const [key, { isRunning }] of contenders)
            if (isRunning) signalHolder(key, "SIGCONT");
        });

        for (let round = 0; round < MIN_ROUNDS || neverPaused.size > 0; round++) {
          expect(round, `never held the lock: ${[...neverPaused].join()}`).toBeLessThan(MAX_ROUNDS);
          await nextWrite(kv);
          if (round % 2 === 0) {
            const { id } = await fixture.leader();
            await fixture.node(id).kill();
            await fixture.restart(id).ready();
          } else {
            // One request loses its gateway, and the other has a client that never reads its grant.
            for (const { api } of [first, second]) abandonRequest(api);
            await nextWrite(kv);
            await first.gateway.kill();
            first.gateway = fixture.start(["http", String(first.api.port), "--http-kv"]);
            await first.api.ready();
          }
          const { key, token } = await nextWrite(kv);
          signalHolder(key, "SIGSTOP");
          await nextWrite(kv, token);
          signalHolder(key, "SIGCONT");
          neverPaused.delete(key);
          const stale = {
            method: "PUT",
            body: String(token),
            headers: { "raft-cluster-id": client.clusterId! },
          };
          const status = await until("the gateway reaches the cluster", async () => {
            const response = await second.api.fetch(`/kv/${key}?lock=mixed&token=${token}`, stale);
            return response.status < 500 && response.status;
          });
          expect(status).toBe(412);
        }

        await Promise.all(contenders.values().map((contender) => contender.stop()));
        const isFree = async () => (await client.locks()).length === 0;
        await until(
          "the lock is free, although abandoned requests are still open",
          isFree,
          HANG_MS,
        );
        await expectOnlyHoldersWrote(kv);
      },
    );
  },
);
