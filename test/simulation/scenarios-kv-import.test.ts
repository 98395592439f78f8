/** Tests imports and downloads of snapshot files on running servers. */

import { describe, expect, it } from "vitest";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import {
  DOWNLOAD_STALL_TIMEOUT_MS,
  MAX_DOWNLOADS,
} from "../../src/kv/etcd/server/snapshot-downloads.ts";
import type { KvClient } from "../../src/index.ts";
import { IMPORT_STEP } from "../../src/formats/kv/import.ts";
import { MAX_REQUEST_BYTES } from "../../src/formats/kv/limits.ts";
import type { EtcdSnapshotResponse } from "../../src/formats/kv/messages.ts";
import { createWatch, formatWatchResponse } from "../support/etcd/fake-response-stream.ts";
import { outcomeOf, SimulatedEtcdFixture } from "../support/etcd/simulated-etcd-fixture.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import {
  clientOf,
  fileOf,
  importFile,
  manyVersions,
  versionOf,
} from "../support/etcd/snapshot-files.ts";
import { bytes, StoreFixture } from "../support/etcd/store-fixture.ts";

const versions = [versionOf("a", "1", 2), versionOf("b", "2", 3, { lease: 7n })];
const leases = [{ id: 7n, ttl: 600 }];

describe("an import", () => {
  it("is reported to the watches of the empty store", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv, etcd, services } = fixture;
    const { stream } = etcd.watch(services.get(1)!, createWatch("a"));
    const native = await fixture.watch("a");
    await sim.wait(importFile(fileOf({ versions, leases }), sim.admin.kv));
    await sim.wait(kv.put("a", "new"));
    expect(await native.receive(2)).toEqual(["2 a=1", "4 a=new"]);
    await sim.runFor(500);
    expect(
      stream.responses.flatMap(({ events }) => events.map((event) => event.kv.modRevision)),
    ).toEqual([2, 4]);
  });

  it("carries the largest value, although its chunk exceeds the limit of a request", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const largest = versionOf("c", "v".repeat(MAX_REQUEST_BYTES - 1), 4);
    await sim.wait(importFile(fileOf({ versions: [...versions, largest], leases }), sim.admin.kv));
    expect((await sim.wait(kv.get("c")))?.value.length).toBe(MAX_REQUEST_BYTES - 1);
  });

  it("ends the watches of the empty store if the file lacks their history", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, etcd, services } = fixture;
    const { stream } = etcd.watch(services.get(1)!, createWatch("a"));
    const native = await fixture.watch("a");
    await sim.wait(importFile(fileOf({ versions, leases, compactRevision: 9 }), sim.admin.kv));
    expect((await sim.failure(native.ended)).code).toBe("COMPACTED");
    // A client of etcd may resume here, and "gone" may have been deleted before the compaction.
    const resumed = etcd.watch(services.get(1)!, createWatch("gone", "", { startRevision: 5 }));
    await sim.runFor(500);
    for (const { responses } of [stream, resumed.stream])
      expect(formatWatchResponse(responses.at(-1)!)).toBe("#0 @0: canceled, compacted at 9");
  });

  it("ends a watch that is older than the store and was cut off meanwhile", async () => {
    const fixture = await SimulatedKvFixture.withoutStore();
    const { sim, program } = fixture;
    const native = await fixture.watch("a");
    sim.isolate(program);
    await fixture.startServices();
    await sim.wait(importFile(fileOf({ versions, leases, compactRevision: 9 }), sim.admin.kv));
    sim.isolate(program, "heal");
    expect((await sim.failure(native.ended)).code).toBe("COMPACTED");
  });

  it("ends the observers of elections, which would miss an imported leader", async () => {
    const { sim, services } = await SimulatedKvFixture.start();
    const changes = services.get(1)!.api.concurrency.observe({ name: bytes("e") }, DEFAULT_CALL);
    const outcome = outcomeOf(changes.next());
    await sim.wait(importFile(fileOf({ versions, leases }), sim.admin.kv));
    expect(await sim.wait(outcome)).toContain("compacted");
  });

  it("succeeds over a link that carries only a few chunks per timeout", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    let nowMs = 0;
    let queuedMs = 0;
    // The link carries 100 bytes per millisecond, and each step times out after 15 s.
    const importStep: KvClient["importStep"] = async (request, options) => {
      const durationMs = request.data.length / 100;
      queuedMs += durationMs;
      expect(queuedMs).toBeLessThan(15_000);
      const result = await sim.admin.kv.importStep(request, options);
      queuedMs -= durationMs;
      nowMs += durationMs;
      return result;
    };
    const client = { list: kv.list.bind(kv), quota: kv.quota.bind(kv), importStep };
    const clock = { defer: (run: () => void) => run(), monotonicMs: () => nowMs };
    await sim.wait(importFile(fileOf({ versions: manyVersions(40, 100_000) }), client, { clock }));
    expect((await sim.wait(kv.list({ prefix: "" }, { limit: 0 }))).count).toBe(40);
  });

  it("gives each lease its full TTL, after which it expires", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const shortLeases = [7n, 8n].map((id) => ({ id, ttl: 5 }));
    await sim.wait(importFile(fileOf({ versions, leases: shortLeases }), sim.admin.kv));
    await sim.runFor(4_500);
    expect(await sim.wait(kv.get("b"))).toMatchObject({ lease: "7" });
    await sim.runFor(5_000);
    expect(await sim.wait(kv.get("b"))).toBeNull();
  });

  it.each(["chunk", "commit"] as const)(
    "succeeds if the leader dies after a %s, and all servers restart from a snapshot",
    async (name) => {
      const fixture = await SimulatedKvFixture.start();
      const { sim, etcd, services } = fixture;
      const { kv } = sim.admin;
      let attempts = 0;
      const importStep: KvClient["importStep"] = (request, options) => {
        if (request.step === IMPORT_STEP[name] && ++attempts === 1)
          for (const { simClient } of services.values()) simClient.kill();
        return kv.importStep(request, options);
      };
      const client = { list: kv.list.bind(kv), quota: kv.quota.bind(kv), importStep };
      const imported = importFile(fileOf({ versions, leases }), client);
      await sim.until("the step is sent", () => attempts > 0);
      await sim.runFor(200);
      await sim.wait((await etcd.startServer()).api.defragment({}, DEFAULT_CALL));
      await fixture.startServices();
      const leader = sim.scenario.leader()!;
      leader.kill();
      services.delete(leader.id);
      expect(await sim.wait(imported)).toEqual({ revision: 3, compactRevision: -1 });
      // No server knew the result of the first attempt.
      expect(attempts).toBeGreaterThan(1);
      for (const server of services.values())
        expect(await etcd.list(server)).toEqual(["a=1", "b=2"]);
    },
  );
});

describe("the download of a snapshot file", () => {
  async function start() {
    const etcd = await SimulatedEtcdFixture.start();
    const server = await etcd.startServer();
    await etcd.put(server, "a", "1");
    /** Reads the first part, and returns a function that reads the rest and lists its keys. */
    const begin = async () => {
      const parts = await server.api.snapshot({}, DEFAULT_CALL);
      const first: EtcdSnapshotResponse = (await parts[Symbol.asyncIterator]().next()).value;
      return async () => {
        const blobs = [first.blob];
        for await (const { blob } of parts) blobs.push(blob);
        const target = new StoreFixture();
        await importFile(Buffer.concat(blobs), clientOf(target));
        return target.list();
      };
    };
    return { etcd, sim: etcd.sim, server, begin };
  }

  it("is unaffected by later writes and compactions", async () => {
    const { etcd, sim, server, begin } = await start();
    const finish = await sim.wait(begin());
    await etcd.put(server, "a", "2");
    await sim.wait(server.api.compact({ revision: 3, physical: false }, DEFAULT_CALL));
    expect(await sim.wait(finish())).toEqual(["a=1"]);
  });

  it("includes a write that another server has acknowledged", async () => {
    const { etcd, sim, server, begin } = await start();
    const other = await etcd.startServer();
    etcd.isolate(server);
    await etcd.put(other, "a", "2");
    expect(await etcd.list(server, true)).not.toEqual(["a=2"]);
    const begun = begin();
    await sim.runFor(200);
    etcd.isolate(server, "heal");
    expect(await sim.wait((await sim.wait(begun))())).toEqual(["a=2"]);
  });

  it("works without a quorum, as in etcd", async () => {
    const { etcd, sim, server, begin } = await start();
    etcd.isolate(server);
    await sim.until("the server has no leader", () => !server.api.hasLeader);
    expect(await sim.wait((await sim.wait(begin()))())).toEqual(["a=1"]);
  });

  it("is refused while too many are running, until those that read nothing have failed", async () => {
    const { etcd, sim, begin } = await start();
    const [stalled] = await sim.wait(Promise.all(Array.from({ length: MAX_DOWNLOADS }, begin)));
    expect(await etcd.outcome(begin())).toContain("too many requests");
    await sim.runFor(DOWNLOAD_STALL_TIMEOUT_MS + 1_000);
    expect(await etcd.outcome(begin())).toBe("ok");
    expect(await etcd.outcome(stalled!())).toContain("timed out");
  });
});
