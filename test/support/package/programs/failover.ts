/**
 * Appends entries until the leader has changed, and checks that a reader got each exactly once. A
 * state machine counts the entries. The test kills the leader after the program has printed
 * "appending".
 */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { isRaftError, RaftClient } from "raft-lan";

const CONCURRENT_SENDS = 20;

// A timer that outlived the client would keep this program alive for the rest of this timeout.
const client = await RaftClient.connect({ timeoutMs: Number.MAX_SAFE_INTEGER });
const followed: string[] = [];
const following = (async () => {
  for await (const { bytes } of client.follow()) {
    const text = new TextDecoder().decode(bytes);
    if (!text.startsWith("counter ")) followed.push(text);
  }
})().catch((error: unknown) => error);

const counter = await client.replicate("counter", {
  initial: () => ({ value: 0 }),
  apply: (state, amount: number) => (state.value += amount),
});

const sent: string[] = [];
async function send(text: string): Promise<number> {
  sent.push(text);
  const count = sent.length;
  const [{ term }, value] = await Promise.all([client.send(text), counter.propose(1)]);
  assert.equal(value, count);
  return term;
}

const firstTerm = await send("first");
console.log("appending");
for (let term = firstTerm; term === firstTerm;) {
  const sends = Array.from({ length: CONCURRENT_SENDS }, () => send(`entry ${sent.length}`));
  term = Math.max(...(await Promise.all(sends)));
}
// This entry takes many datagrams.
await send(randomBytes(400_000).toString("hex"));
await client.withLock("report", async (_signal, token) => void (await send(`token ${token}`)));

while (followed.length < sent.length) await sleep(5);
assert.deepEqual(followed, sent);

await client.close();
assert.ok(isRaftError(await following), "the reader fails when its client closes");
console.log(`done on ${process.versions["bun"] === undefined ? "node" : "bun"}`);
