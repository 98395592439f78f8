/**
 * A process that runs one replica of the store that its argument names. It finds the cluster
 * through the environment, and prints "ready" once it has caught up. It then reads one
 * `ReplicaRequest` per line of JSON from standard input, and prints one line of JSON for each.
 */
import { createInterface } from "node:readline";
import { RaftClient } from "../../../src/index.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { createPuts, proposeMany, STORE, summarize } from "./store.ts";

/** A constant load of proposals and linearizable reads. */
export interface SteadyLoad {
  readonly seconds: number;
  readonly proposalsPerSecond: number;
  readonly keys: number;
  readonly valueBytes: number;
}

/** A request to the process. The response is the number of proposals, or a `StoreSummary`. */
export type ReplicaRequest =
  | ({ readonly type: "load" } & SteadyLoad)
  | { readonly type: "summary" };

/** The interval at which a load proposes a batch of commands and reads the state once. */
const BATCH_INTERVAL_MS = 20;
const TIMEOUT_MS = 60_000;

const client = await RaftClient.connect();
const replica = await client.replicate(process.argv[2] ?? "", STORE, { timeoutMs: TIMEOUT_MS });
console.log("ready");

async function runLoad({ seconds, proposalsPerSecond, keys, valueBytes }: SteadyLoad) {
  const nextPut = createPuts(keys, valueBytes);
  const batch = Math.ceil((proposalsPerSecond * BATCH_INTERVAL_MS) / 1_000);
  const startedMs = performance.now();
  let batches = 0;
  while (performance.now() < startedMs + seconds * 1_000) {
    await Promise.all([
      proposeMany(replica, nextPut, batch, batch),
      replica.read((state) => state.commands, { timeoutMs: TIMEOUT_MS }),
      sleep(Math.max(0, startedMs + ++batches * BATCH_INTERVAL_MS - performance.now())),
    ]);
  }
  return batches * batch;
}

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line) as ReplicaRequest;
  const response =
    request.type === "load" ? runLoad(request) : replica.read(summarize, { timeoutMs: TIMEOUT_MS });
  console.log(JSON.stringify({ response: await response }));
}
await client.close();
