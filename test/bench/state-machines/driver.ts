/**
 * A process that runs one replica of the store that its argument names. It finds the cluster
 * through the environment, and prints "ready" once it has caught up. For each line on standard
 * input, it then prints a `StoreSummary` as one line of JSON.
 */
import { createInterface } from "node:readline";
import { RaftClient } from "../../../src/index.ts";
import { STORE, summarize } from "./store.ts";

const TIMEOUT_MS = 60_000;

const client = await RaftClient.connect();
const replica = await client.replicate(process.argv[2] ?? "", STORE, { timeoutMs: TIMEOUT_MS });
console.log("ready");

for await (const _ of createInterface({ input: process.stdin }))
  console.log(
    JSON.stringify({ summary: await replica.read(summarize, { timeoutMs: TIMEOUT_MS }) }),
  );
await client.close();
