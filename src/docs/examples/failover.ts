/** Increments the counter until you press Enter, and compares its growth with the proposals. */

import { createInterface } from "node:readline";
import { isRaftError, RaftClient } from "raft-lan";

await using client = await RaftClient.connect({ cluster: "local" });
const counter = await client.replicate("counter", {
  initial: () => ({ value: 0 }),
  apply: (state, amount: number) => (state.value += amount),
});
const before = await counter.read((state) => state.value);

const stop = new AbortController();
const input = createInterface({ input: process.stdin });
input.on("line", () => stop.abort());
console.log("Counting. Press Enter to stop.");

let proposals = 0;
let slowestMs = 0;
try {
  while (!stop.signal.aborted) {
    const startedMs = performance.now();
    await counter.propose(1);
    proposals++;
    slowestMs = Math.max(slowestMs, performance.now() - startedMs);
  }
  const after = await counter.read((state) => state.value);
  console.log(`${proposals} proposals increased the counter by ${after - before}.`);
  console.log(`The slowest took ${Math.round(slowestMs)} ms.`);
} catch (error) {
  if (!isRaftError(error, "OUTCOME_UNKNOWN")) throw error;
  const known = before + proposals;
  console.log(`Outcome unknown: the counter is ${known} or ${known + 1}.`);
}
input.close();
