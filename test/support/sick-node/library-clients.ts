/** Keeps several clients of the library working. sick-node-fixture.ts describes the protocol. */
import assert from "node:assert/strict";
import { isRaftError, RaftClient } from "../../../src/index.ts";
import { sleep } from "../e2e/wait.ts";

const CLIENT_COUNT = 4;
const TTL_MS = 10_000;
const PAUSE_MS = 100;

let lockHolders = 0;

/** Starts a client with a watch and a lease. Returns a function that does one round of work. */
async function startWorker(key: string): Promise<() => Promise<void>> {
  const client = await RaftClient.connect();
  const { kv } = client;
  const { id: lease } = await kv.grantLease(TTL_MS);
  // If the lease is lost, the unhandled rejection ends the program.
  void kv.keepAlive(lease);
  const watch = kv.watch(key, { from: (await kv.put(key, "")).revision });
  return async () => {
    const { revision } = await kv.put(key, "", { lease });
    assert((await kv.get(key))!.revision >= revision, "a read is stale");
    while ((await watch.next()).value!.revision !== revision);
    await client.withLock("library-lock", async () => {
      assert(++lockHolders === 1, "the lock has two holders");
      await sleep(PAUSE_MS / CLIENT_COUNT);
      lockHolders--;
    });
  };
}

const workers = await Promise.all(
  Array.from({ length: CLIENT_COUNT }, (_, number) => startWorker(`library/${number}`)),
);

async function runRound(onError?: (error: unknown) => void): Promise<void> {
  await Promise.all(workers.map((work) => work().catch(onError)));
  await sleep(PAUSE_MS);
}

function tolerate(error: unknown): void {
  if (!isRaftError(error)) throw error;
  console.log("tolerated:", error.message);
}

await runRound();
console.log("working");
process.stdin.resume();
while (!process.stdin.readableEnded) await runRound(tolerate);
for (const endMs = performance.now() + TTL_MS; performance.now() < endMs;) await runRound();
await runRound();
console.log("passed");
process.exit();
