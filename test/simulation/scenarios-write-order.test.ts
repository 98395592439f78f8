/** Tests that two writes of one client that both succeed keep their order if a third one fails. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import type { WriteLimits } from "../support/simulator/call-order.ts";
import { JOURNAL } from "../support/simulator/journal-fixture.ts";

/** Writes a text, and resolves with a number that grows with the position of the write. */
type Write = (text: string, limits: WriteLimits) => Promise<number>;

const WRITERS: Readonly<Record<string, (client: RaftClient) => Write | Promise<Write>>> = {
  send: (client) => async (text, limits) => (await client.send(text, limits)).index,
  propose: async (client) => {
    const replica = await client.replicate("journal", JOURNAL);
    return (text, { timeoutMs }) => replica.propose(text, { timeoutMs });
  },
  "kv.put": (client) => async (text, limits) => (await client.kv.put("k", text, limits)).revision,
};

const LONG = { timeoutMs: 20_000 };
/** The size of the largest datagram that arrives while the network is faulty. */
const MAX_DATAGRAM_BYTES = 1_100;

describe.each(Object.entries(WRITERS))(
  "%s while a large write is delayed",
  (name, createWriter) => {
    /** Starts a large write, of which nothing arrives until `heal` is called. */
    async function delayLargeWrite(limits = LONG) {
      const { sim, program } = await SimulatedKvFixture.start();
      const write = await sim.wait(Promise.resolve(createWriter(program.client)));
      await sim.wait(write("start", LONG));
      const { network } = sim.scenario.cluster;
      network.interceptor = (from, _to, { length }) =>
        from.host === program.simClient.host && length > MAX_DATAGRAM_BYTES ? Infinity : 0;
      const first = write("old".padEnd(100_000), limits);
      await sim.runFor(50);
      return { sim, write, first, heal: () => (network.interceptor = null) };
    }

    // A proposal has no abort signal.
    it.each(name === "propose" ? ["times out"] : ["times out", "is aborted"])(
      "keeps a later write after it if a write between them %s",
      async (failure) => {
        const { sim, write, first, heal } = await delayLargeWrite();
        const controller = new AbortController();
        const isAborted = failure === "is aborted";
        const limits = { timeoutMs: isAborted ? LONG.timeoutMs : 100, signal: controller.signal };
        const failed = write("other", limits);
        await sim.runFor(50);
        if (isAborted) controller.abort();
        expect((await sim.failure(failed)).code).toBe("OUTCOME_UNKNOWN");
        const second = write("new", LONG);
        await sim.runFor(1_000);
        heal();
        expect(await sim.wait(first)).toBeLessThan(await sim.wait(second));
      },
    );

    it("lets a later write proceed as soon as the large write has failed", async () => {
      const { sim, write, first } = await delayLargeWrite();
      await sim.failure(write("other", { timeoutMs: 100 }));
      const second = write("new", { timeoutMs: LONG.timeoutMs + 1_000 });
      expect((await sim.failure(first)).code).toBe("OUTCOME_UNKNOWN");
      await expect(sim.wait(second)).resolves.toBeGreaterThan(0);
    });

    it("keeps the order of the writes that a failed large write has blocked", async () => {
      const { sim, write, first } = await delayLargeWrite({ timeoutMs: 200 });
      const blocked = write("blocked", LONG);
      expect((await sim.failure(first)).code).toBe("OUTCOME_UNKNOWN");
      const last = write("last", LONG);
      expect(await sim.wait(blocked)).toBeLessThan(await sim.wait(last));
    });
  },
);
