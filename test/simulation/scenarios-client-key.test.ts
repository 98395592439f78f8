/** Tests what a client without administrative permission can do to the key-value store. */

import { describe, expect, it } from "vitest";
import { encode } from "../../src/base/schema.ts";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { encodeSnapshot } from "../../src/kv/store/snapshot.ts";
import { EMPTY_COMPARE, encodeCommand } from "../../src/formats/kv/commands.ts";
import { MAX_REQUEST_BYTES } from "../../src/formats/kv/limits.ts";
import {
  encodePayloads,
  payloadsOf,
  RECORD_KIND,
  recordHeadersOf,
} from "../../src/formats/record.ts";
import type { Request } from "../../src/formats/requests.ts";
import { cutIntoChunks } from "../../src/formats/snapshots.ts";
import { encodeChunk, snapshotPayload } from "../../src/formats/store-log.ts";
import { toClientKey } from "../../src/network/transport/key.ts";
import { appendRequest, connectProposer, send } from "../support/etcd/raw-appends.ts";
import { identityOn } from "../support/etcd/server-identity.ts";
import { outcomeOf } from "../support/etcd/simulated-etcd-fixture.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import { op, putRequest, StoreFixture, txnRequest } from "../support/etcd/store-fixture.ts";
import { INVARIANTS } from "../support/simulator/invariants/index.ts";
import { JOURNAL, type JournalFixture } from "../support/simulator/journal-fixture.ts";

const PUT = encodeCommand({ type: "put", request: putRequest("a", "1") });

/** Returns the header and the first payload of the leader's last record. */
function lastRecord({ scenario }: JournalFixture) {
  const { log } = scenario.replica(scenario.leader()!.id);
  const { bytes } = log.read(log.lastIndex, 0)!;
  return { header: recordHeadersOf(bytes)[0]!, payload: payloadsOf(bytes, 0)![0]!.slice() };
}

describe("a client key", () => {
  it.each(["the leader", "a follower"])("gets only data commands past %s", async (node) => {
    const { sim, etcd } = await SimulatedKvFixture.start();
    const { cluster } = sim.scenario;
    const program = await sim.connect({ key: toClientKey(cluster.key) });
    if (node === "a follower") cluster.partition([program.simClient], [sim.scenario.leader()!]);
    const { kv } = program.client;
    const replica = connectProposer(program.client);
    await sim.wait(kv.put("a", "1"));
    await sim.runFor(5_000);
    const { lastIndex } = etcd;
    const setQuota = encodeCommand({ type: "setQuota", quotaBytes: 2e9 });
    const member = { ...identityOn("10.9.9.9"), id: 7n, clientUrls: ["http://10.9.9.9:2379"] };
    const snapshot = { attemptId: 1, lastIncludedIndex: lastIndex, bytes: 0, revision: 1 };
    const forbidden = {
      "a quota": () => kv.setQuota(2e9),
      "a quota after a put in one request": () =>
        Promise.all([replica.propose(PUT), replica.propose(setQuota)]),
      "a quota with a padded code": () =>
        replica.propose(Uint8Array.of(setQuota[0]! | 0x80, 0, ...setQuota.subarray(1))),
      "a member": () => replica.propose(encodeCommand({ type: "register", member })),
      "a chunk": () => send(program.client, appendRequest("chunk", PUT)),
      "a snapshot record": () =>
        send(program.client, appendRequest("snapshot", encode(snapshotPayload, snapshot))),
      "an empty store": () => kv.clear(),
      "a request for a snapshot": () => kv.defragment(),
    };
    const invalid = {
      "a truncated command": () => replica.propose(Uint8Array.of(1)),
      "an empty key": () =>
        replica.propose(encodeCommand({ type: "put", request: putRequest("") })),
      "a key that is put twice": () =>
        replica.propose(
          encodeCommand({ type: "txn", request: txnRequest([op.put("a"), op.put("a")]) }),
        ),
      "a lease ID of 65 bits": () =>
        replica.propose(encodeCommand({ type: "grant", id: 2n ** 64n, ttl: 5 })),
      "a value above the limit": () =>
        replica.propose(
          encodeCommand({ type: "put", request: putRequest("a", "x".repeat(MAX_REQUEST_BYTES)) }),
        ),
    };
    for (const [name, attempt] of Object.entries(forbidden))
      expect((await sim.failure(attempt())).code, name).toBe("PERMISSION_DENIED");
    for (const [name, attempt] of Object.entries(invalid))
      expect((await sim.failure(attempt())).code, name).toBe("REJECTED");
    expect(etcd.lastIndex).toBe(lastIndex);
    await sim.wait(sim.admin.kv.setQuota(2e9));
    expect(await sim.wait(kv.quota())).toMatchObject({ quotaBytes: 2e9 });
  });

  it("may batch commands as the library does, but not more than a node can quickly check", async () => {
    const { sim } = await SimulatedKvFixture.start();
    const program = await sim.connect({ key: toClientKey(sim.scenario.cluster.key) });
    const value = "x".repeat(1_000);
    await sim.wait(
      Promise.all(Array.from({ length: 600 }, () => program.client.kv.put("a", value))),
    );
    const put = encodeCommand({ type: "put", request: putRequest("a", value) });
    const batch = { count: 300, payloads: encodePayloads(Array(300).fill(put)) };
    const request = { ...appendRequest("command", put), ...batch };
    expect((await sim.failure(send(program.client, request))).code).toBe("REJECTED");
  });

  it("can replicate a state machine", async () => {
    const { sim } = await SimulatedKvFixture.start();
    const { replica } = await sim.replicate(JOURNAL, {
      key: toClientKey(sim.scenario.cluster.key),
    });
    await sim.propose(replica, "a");
    expect(await sim.lines(replica)).toEqual(["a"]);
  });

  it("cannot pass off a user entry as the chunk of a store service", async () => {
    const { sim, program: service } = await SimulatedKvFixture.start();
    const attacker = await sim.connect({ key: toClientKey(sim.scenario.cluster.key) });
    const chunk = encodeChunk({ attemptId: 1, counter: 0, content: PUT });
    await sim.wait(send(attacker.client, appendRequest("client", chunk)));
    const error = await sim.failure(send(service.client, appendRequest("chunk", chunk)));
    expect(error.summary).toContain("already used for a different entry");
  });

  it("cannot make a store service return the result of another command", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, etcd } = fixture;
    const attacker = await sim.connect({ key: toClientKey(sim.scenario.cluster.key) });
    const service = fixture.services.get(sim.scenario.follower().id)!;
    await sim.runFor(5_000);
    await etcd.put(service, "lock", "held");
    const { header } = lastRecord(sim);
    // The service can read the log, but its large request does not reach the leader yet.
    const { network } = sim.scenario.cluster;
    network.interceptor = (from, _to, { length }) =>
      from.host === service.simClient.host && length > 500 ? Infinity : 0;
    const isFree = { ...EMPTY_COMPARE, key: Buffer.from("lock") };
    const request = { ...txnRequest([op.put("lock", "x".repeat(1_000))]), compare: [isFree] };
    const acquired = outcomeOf(service.api.txn(request, DEFAULT_CALL));
    const alwaysSucceeds = encodeCommand({ type: "txn", request: txnRequest([]) });
    const { clientId, firstSequence } = header;
    await sim.wait(
      send(attacker.client, appendRequest("command", alwaysSucceeds, clientId, firstSequence + 1)),
    );
    await sim.runFor(100);
    network.interceptor = null;
    // The leader takes the service's request for a retry of the forged one, so no result arrives.
    expect(await sim.wait(acquired)).toContain("timed out");
    expect(await etcd.list(service)).toEqual(["lock=held"]);
  });

  it("cannot corrupt a snapshot by making the leader append a chunk twice", async () => {
    // These invariants hold only if no client uses the session of another.
    const broken = ["Session uniqueness", "A new replica can start"];
    const fixture = await SimulatedKvFixture.withoutStore(
      INVARIANTS.filter(({ name }) => !broken.includes(name)),
    );
    await fixture.startServices();
    const { sim, etcd } = fixture;
    const { cluster } = sim.scenario;
    const attacker = await sim.connect({ key: toClientKey(cluster.key) });
    const service = fixture.services.get(sim.scenario.follower().id)!;
    await sim.runFor(5_000);
    const value = "x".repeat(1_500);
    await etcd.put(service, "a", value);
    const snapshot = service.api.defragment({}, DEFAULT_CALL);
    await sim.until("a chunk is appended", () => lastRecord(sim).header.kind === RECORD_KIND.chunk);
    const { header, payload: chunk } = lastRecord(sim);
    etcd.isolate(service);

    // Evict the session of the chunk. The service has missed the response, and sends it again.
    const appendAs = (id: string) => {
      const request = appendRequest("client", PUT, id);
      return send(attacker.client, {
        ...request,
        sessionStartIndex: Number.MAX_SAFE_INTEGER,
      } as Request);
    };
    const ids = Array.from({ length: cluster.plan.limits.maxSessions }, (_, at) =>
      (at + 1).toString(16).padStart(32, "0"),
    );
    await sim.wait(Promise.all(ids.map(appendAs)));
    etcd.isolate(service, "heal");
    await sim.wait(snapshot);
    const { log } = sim.scenario.replica(sim.scenario.leader()!.id);
    const isRepeated = Array.from({ length: log.lastIndex - header.firstIndex }, (_, at) =>
      Buffer.compare(payloadsOf(log.read(log.lastIndex - at, 0)!.bytes, 0)![0] ?? PUT, chunk),
    ).includes(0);
    expect(isRepeated).toBe(true);

    await fixture.startServices();
    expect((await sim.wait(fixture.kv.get("a")))?.value).toBe(value);
  });

  it("cannot corrupt a snapshot by making the leader reorder its chunks", async () => {
    const invariants = INVARIANTS.filter(({ name }) => name !== "A new replica can start");
    const fixture = await SimulatedKvFixture.withoutStore(invariants);
    await fixture.startServices();
    const { sim, etcd } = fixture;
    await sim.wait(fixture.kv.put("a", "old"));
    const source = new StoreFixture();
    const value = "x".repeat(300);
    source.put("a", value);
    const parts = encodeSnapshot(source.store.contents());
    const data = Array.from(cutIntoChunks(parts, 100), (chunk) => chunk.slice());
    const bytes = data.reduce((sum, { length }) => sum + length, 0);
    const fields = { attemptId: 7, lastIncludedIndex: etcd.lastIndex, bytes, revision: 2 };
    const [first, second, third, ...rest] = data.map((chunk, counter) =>
      encodeChunk({ attemptId: 7, counter, content: chunk }),
    );
    for (const [at, chunk] of [first!, third!, second!, third!, ...rest].entries())
      await sim.wait(send(sim.admin, appendRequest("chunk", chunk, "c".repeat(32), at + 1)));
    const record = encode(snapshotPayload, fields);
    await sim.wait(send(sim.admin, appendRequest("snapshot", record)));
    await fixture.startServices();
    expect((await sim.wait(fixture.kv.get("a")))?.value).toBe(value);
  });
});
