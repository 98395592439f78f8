/**
 * Makes each kind of call 1,000 times at once: with one signal, with a signal that is then aborted,
 * and without a signal. Node.js must not warn of a leak, and no listener may remain on a signal.
 */

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { RaftClient, RaftError } from "raft-lan";

type Call = (options: { signal?: AbortSignal }) => Promise<unknown>;

const CONCURRENT_CALLS = 1_000;

const client = await RaftClient.connect({ timeoutMs: 30_000 });
const { kv } = client;
const { index } = await client.send("first");
const { revision } = await kv.put("first", "1");
const lease = await kv.grantLease(600_000);
const replica = await client.replicate("nothing", { initial: () => ({}), apply: () => null });

let lockCount = 0;

const calls: Record<string, Call> = {
  send: (options) => client.send("x", options),
  log: (options) => client.log({ from: index, to: index, ...options }).next(),
  follow: (options) => client.follow({ from: index, to: index, ...options }).next(),
  entry: (options) => client.entry(index, options),
  propose: (options) => replica.propose(1, options),
  read: (options) => replica.read(() => 0, options),
  leader: (options) => client.leader(options),
  members: (options) => client.members(options),
  // Each watch searches the history from its revision on, so the watches precede the writes.
  watch: (options) => kv.watch("first", { from: revision, ...options }).next(),
  locks: (options) => client.locks(options),
  withLock: (options) => client.withLock(`lock-${lockCount++}`, () => {}, options),
  put: (options) => kv.put("key", "value", options),
  get: (options) => kv.get("key", options),
  list: (options) => kv.list({ prefix: "key" }, options),
  delete: (options) => kv.delete("key", options),
  renewLease: (options) => kv.renewLease(lease.id, options),
};

function repeat(call: () => Promise<unknown>): Promise<unknown[]> {
  return Promise.all(Array.from({ length: CONCURRENT_CALLS }, call));
}

/** Throws unless an error is one with which an aborted call may end. */
function checkAborted(error: unknown, { reason }: AbortSignal): void {
  if (error instanceof RaftError) assert.match(error.code, /^(ABORTED|OUTCOME_UNKNOWN)$/);
  else assert.equal(error, reason);
}

for (const [name, call] of Object.entries(calls)) {
  const controller = new AbortController();
  const { signal } = controller;
  await repeat(() => call({ signal }));
  assert.equal(getEventListeners(signal, "abort").length, 0, `${name} has left a listener`);
  const aborted = repeat(() => call({ signal }).catch((error) => checkAborted(error, signal)));
  controller.abort();
  await aborted;
  await repeat(() => call({}));
}

// These calls end only through their signal. The read lets them reach their pause between renewals.
const stopping = new AbortController();
const renewing = repeat(() => kv.keepAlive(lease.id, { signal: stopping.signal }));
await kv.getLease(lease.id);
stopping.abort();
await renewing;

await client.close();
console.log("done");
