/**
 * Tests the limits on committed work. Applying a command takes no simulated time, so the tests
 * pause a service, or count commands.
 */

import { describe, expect, it } from "vitest";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { MAX_UNAPPLIED_MS } from "../../src/node/replica/store-backlog.ts";
import { encodeCommand } from "../../src/formats/kv/commands.ts";
import { MAX_UNAPPLIED_WORK } from "../../src/formats/kv/work.ts";
import { encodePayloads } from "../../src/formats/record.ts";
import { poolUserOf } from "../../src/service/pool.ts";
import { appendRequest, connectProposer, send } from "../support/etcd/raw-appends.ts";
import { outcomeOf } from "../support/etcd/simulated-etcd-fixture.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import { bytes, condition, op, putRequest, txnRequest } from "../support/etcd/store-fixture.ts";

const SCAN = txnRequest([op.put("a")], [op.put("a")], [condition("k", { rangeEnd: bytes("l") })]);
const COPY = txnRequest([op.put("a", "", { ignoreValue: true })]);
const DENSE = txnRequest(Array.from({ length: 128 }, (_, at) => op.put(`k${at}`)));
const PATIENT = { timeoutMs: 60_000 };

/** Starts a cluster in which only the leader has a service, so that leadership stays there. */
async function start() {
  const fixture = await SimulatedKvFixture.withoutStore();
  const { id } = fixture.sim.scenario.leader()!;
  await fixture.startServices([id]);
  await fixture.sim.wait(fixture.kv.put("a", ""));
  const { sim, etcd, kv, program } = fixture;
  return { sim, etcd, kv, program, fixture, id, server: fixture.services.get(id)! };
}

describe("a leader whose service applies nothing", () => {
  it.each([
    ["conditions on ranges", SCAN, 24, "paused"],
    ["puts that keep their values", COPY, 24, "absent"],
    ["transactions of many puts", DENSE, (3 * MAX_UNAPPLIED_WORK) / 128, "paused"],
  ])("accepts few %s, but still a single put", async (_, request, maxCount, state) => {
    const { sim, etcd, kv, server } = await start();
    const { client } = await sim.connect();
    await sim.wait(client.status());
    if (state === "absent") server.service.kill();
    else server.simClient.process.pause();
    const before = etcd.lastIndex;
    const command = encodeCommand({ type: "txn", request });
    for (let session = 0; session < 8; session++) {
      const { propose } = connectProposer(client);
      for (let count = 0; count < 250; count++) propose(command).catch(() => {});
    }
    await sim.runFor(1_000);
    const accepted = etcd.lastIndex - before;
    expect(accepted).toBeGreaterThan(0);
    expect(accepted).toBeLessThanOrEqual(maxCount);
    kv.put("b", "").catch(() => {});
    await sim.runFor(500);
    expect(etcd.lastIndex).toBe(before + accepted + 1);
  });

  it("rejects a request that has too many costly commands", async () => {
    const { sim, program } = await start();
    const commands = Array<Uint8Array>(17).fill(encodeCommand({ type: "txn", request: SCAN }));
    const fields = { count: commands.length, payloads: encodePayloads(commands) };
    const request = { ...appendRequest("command", commands[0]!), ...fields };
    await expect(sim.wait(send(program.client, request))).rejects.toThrow(/too many costly/);
  });

  it.each(["resumes", "restarts"])(
    "refuses writes until it %s, and then applies each once and in call order",
    async (recovery) => {
      const { fixture, sim, etcd, kv, server, id } = await start();
      server.simClient.process.pause();
      const puts = [kv.put("count", "first", PATIENT)];
      await sim.runFor(MAX_UNAPPLIED_MS + 100);
      const { lastIndex } = etcd;
      for (let count = 0; count < 50; count++) {
        puts.push(kv.put("count", String(count), PATIENT));
        await sim.runFor(50);
      }
      expect(etcd.lastIndex).toBe(lastIndex);
      if (recovery === "resumes") server.simClient.process.resume();
      else await fixture.startServices([id]);
      const revisions = (await sim.wait(Promise.all(puts))).map(({ revision }) => revision);
      expect(revisions).toEqual(puts.map((_, at) => revisions[0]! + at));
      expect(await sim.wait(kv.get("count"))).toMatchObject({ value: "49", version: 51 });
    },
  );

  it("lets the store be cleared, and then accepts writes again", async () => {
    const { sim, kv, program } = await start();
    const { propose } = connectProposer(program.client);
    await sim.wait(propose(Uint8Array.of(99)));
    await sim.runFor(MAX_UNAPPLIED_MS + 100);
    await sim.wait(sim.admin.kv.clear());
    await sim.wait(kv.put("b", "new"));
    expect(await sim.wait(kv.get("a"))).toBeNull();
  });
});

describe("writes that depend on a lock", () => {
  it("are applied once and in call order, although the leader changes", async () => {
    const { sim, etcd, kv, program } = await SimulatedKvFixture.start();
    const write = async (token: number) => {
      const options = { lock: { name: "job", token }, ...PATIENT };
      return Promise.all(Array.from({ length: 500 }, (_, at) => kv.put("n", `${at}`, options)));
    };
    const before = etcd.lastIndex;
    const lockOptions = { ttlMs: 60_000 };
    const done = program.client.withLock("job", (_, token) => write(token), lockOptions);
    await sim.until("some writes are appended", () => etcd.lastIndex > before + 100);
    await etcd.replaceLeader();
    const revisions = (await sim.wait(done)).map(({ revision }) => revision);
    expect(revisions).toEqual(revisions.map((_, at) => revisions[0]! + at));
    expect(await sim.wait(kv.get("n"))).toMatchObject({ value: "499", version: 500 });
  });
});

describe("a service with many large commands", () => {
  it.each([
    ["conditions on ranges", SCAN, 20],
    ["transactions of many puts", DENSE, 150],
  ])("lets a put, and another client's command, pass %s", async (_, request, maxRevision) => {
    const { sim, server } = await start();
    const from = (host: string) => ({ ...DEFAULT_CALL, user: poolUserOf(null, host, () => {}) });
    const flood = Array.from({ length: 500 }, () => server.api.txn(request, from("10.0.0.1")));
    const others = [
      server.api.put(putRequest("b"), from("10.0.0.1")),
      server.api.txn(COPY, from("10.0.0.2")),
    ];
    for (const { header } of await sim.wait(Promise.all(others)))
      expect(header.revision).toBeLessThan(maxRevision);
    await sim.wait(Promise.all(flood));
  });

  it("proposes no more of them because their calls have timed out", async () => {
    const { sim, etcd, server } = await start();
    const { lastIndex } = etcd;
    etcd.isolate(server);
    const outcomes = [];
    for (let count = 0; count < 20; count++) {
      outcomes.push(outcomeOf(server.api.txn(SCAN, { ...DEFAULT_CALL, timeoutMs: 1 })));
      await sim.runFor(3);
    }
    expect(etcd.lastIndex).toBe(lastIndex + 1);
    expect(await outcomes.at(-1)).toMatch(/too many requests/);
  });

  it("proposes fewer of them at a time if their ranges have many keys", async () => {
    const { sim, etcd, server } = await start();
    for (let round = 0; round < 800; round++) {
      const puts = Array.from({ length: 128 }, (_, at) => op.put(`k${round}/${at}`));
      void server.api.txn(txnRequest(puts), DEFAULT_CALL);
    }
    await sim.runFor(1_000);
    const { lastIndex } = etcd;
    etcd.isolate(server);
    for (let count = 0; count < 20; count++) void outcomeOf(server.api.txn(SCAN, DEFAULT_CALL));
    await sim.runFor(50);
    // Eight would fit if the range were empty.
    expect(etcd.lastIndex).toBe(lastIndex + 2);
  });
});
