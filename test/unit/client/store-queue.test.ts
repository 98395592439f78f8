/** Tests the memory limit for writes that wait for a client's first contact with the store. */

import { describe, expect, it } from "vitest";
import type { RaftError } from "../../../src/client/errors.ts";
import { SimulatedKvFixture } from "../../support/etcd/simulated-kv-fixture.ts";

const VALUE = new Uint8Array(1 << 20);

describe("client.kv before its first contact with the store", () => {
  it("refuses writes beyond 64 MiB, and frees the space of each write that fails", async () => {
    const { sim, program } = await SimulatedKvFixture.start();
    const { network } = sim.scenario.cluster;
    const put = (signal?: AbortSignal): Promise<string> =>
      program.client.kv.put("k", VALUE, { timeoutMs: 500, signal }).then(
        () => "OK",
        (error: RaftError) => error.code,
      );
    network.interceptor = (from) => (from.host === program.simClient.host ? Infinity : 0);
    for (let round = 0; round < 2; round++) {
      expect(await sim.wait(put(AbortSignal.abort()))).toBe("ABORTED");
      const codes = await sim.wait(Promise.all(Array.from({ length: 66 }, () => put())));
      expect(codes.indexOf("QUEUE_FULL")).toBe(64);
    }
  });

  it("counts a write only once when it proceeds", async () => {
    const { sim, program } = await SimulatedKvFixture.start();
    await sim.wait(program.client.kv.put("k", VALUE));
    sim.scenario.cluster.network.interceptor = (from) =>
      from.host === program.simClient.host ? Infinity : 0;
    const puts = Array.from({ length: 64 }, () =>
      program.client.kv.put("k", VALUE, { timeoutMs: 100 }).catch((error: RaftError) => error.code),
    );
    expect(await sim.wait(Promise.all(puts))).not.toContain("QUEUE_FULL");
  });
});
