/** A program that runs the calls of kv-native-client.ts with `client.kv`, until its input ends. */
import { createInterface } from "node:readline";
import { isRaftError, RaftClient } from "../../src/index.ts";
import type { CampaignClient } from "./kv-client.ts";
import type { KeyVersion } from "./kv-history.ts";
import type { ProgramCall, ProgramReply } from "./kv-native-client.ts";
import { toTransaction, toVersion } from "./kv-native-requests.ts";

const { kv } = await RaftClient.connect();

const client: CampaignClient = {
  async send({ conditions, steps }, timeoutMs, lease) {
    const [first] = steps;
    if (conditions.length === 0 && steps.length === 1 && first?.type === "get") {
      const { revision, entries } = await kv.list({ prefix: first.key }, { timeoutMs });
      return { revision, results: [entries.map(toVersion)] };
    }
    const transaction = toTransaction({ conditions, steps }, lease);
    const { revision, results } = await kv.transaction(transaction, { timeoutMs });
    return { revision, results: results.map(({ entries }) => entries.map(toVersion)) };
  },
  grant: async (ttlSeconds, timeoutMs) =>
    (await kv.grantLease(ttlSeconds * 1_000, { timeoutMs })).id,
  async renew(lease, timeoutMs) {
    try {
      await kv.renewLease(lease, { timeoutMs });
      return true;
    } catch (error) {
      if (isRaftError(error, "LEASE_NOT_FOUND")) return false;
      throw error;
    }
  },
  async watch(prefix, from, onMessage) {
    // The events of one response arrive in one event-loop iteration, and make up one message.
    const events: KeyVersion[] = [];
    const flush = () =>
      onMessage({ revision: events.at(-1)!.modRevision, events: events.splice(0) });
    let hasStarted = false;
    try {
      for await (const event of kv.watch({ prefix }, { from, onStart: () => (hasStarted = true) }))
        if (events.push(toVersion(event)) === 1) setImmediate(flush);
    } catch (error) {
      throw hasStarted
        ? new Error(`a watch did not resume: ${String(error)}`, { cause: error })
        : error;
    }
  },
};

function classify(error: unknown): ProgramReply["type"] {
  if (!isRaftError(error)) return "unexpected";
  if (error.code === "LEASE_NOT_FOUND") return "lease missing";
  if (error.code === "OUTCOME_UNKNOWN") return "outage";
  return error.isRetryable ? "not applied" : "unexpected";
}

for await (const line of createInterface(process.stdin)) {
  const { id, method, args } = JSON.parse(line) as ProgramCall;
  const reply = (type: ProgramReply["type"], value: unknown) =>
    process.stdout.write(`${JSON.stringify({ id, type, value } satisfies ProgramReply)}\n`);
  const run = client[method] as (...args: unknown[]) => Promise<unknown>;
  run(...args, (message: unknown) => reply("message", message)).then(
    (result) => reply("result", result),
    (error: unknown) => reply(classify(error), String(error)),
  );
}
process.exit();
