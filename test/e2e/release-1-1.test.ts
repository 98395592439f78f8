/** Tests the current build together with the real executable and library of release 1.1.0. */
import { createRequire } from "node:module";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import type * as Library from "../../src/index.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  createFixture,
  type ProcessFixture,
  type RunningProcess,
  until,
} from "../support/e2e/cluster-fixture.ts";
import {
  buildRelease,
  extractRelease,
  noPreviousReleaseReason,
} from "../support/e2e/previous-release.ts";
import { EtcdEndpoint, startEtcdCluster, startEtcdServer } from "../support/etcd/etcd-fixture.ts";

if (noPreviousReleaseReason !== null)
  console.warn(`skipped: the tests with release 1.1.0 (${noPreviousReleaseReason})`);

const TIMEOUT = { timeoutMs: 60_000 };
const LARGE_VALUE = "x".repeat(1 << 20);

/** Version 1 silently skips the commands that it does not know. */
const BANK_1 = {
  initial: () => ({ balance: 0 }),
  apply: (state: { balance: number }, command: string) =>
    (state.balance += command === "add" ? 1 : 0),
};
const BANK_2 = {
  version: 2,
  initial: () => ({ total: 0 }),
  migrate: ({ balance }: { balance: number }) => ({ total: balance }),
  apply: (state: { total: number }, command: string) =>
    (state.total += command === "add" ? 1 : 100),
};
/** The definition of a program that uses the name "etcd" by mistake. */
const FOREIGN = { initial: () => ({}), apply: (_state: object, _command: unknown) => null };

/** Connects with the library of release 1.1.0. */
async function connectOldClient({ cluster, multicastPort }: ProcessFixture) {
  const path = join(extractRelease("1.1.0"), "src", "index.ts");
  const { RaftClient, unauthenticatedKey } = createRequire(import.meta.url)(path) as typeof Library;
  const key = unauthenticatedKey(cluster);
  const client = await RaftClient.connect({ key, multicastPort, loopbackOnly: true, ...TIMEOUT });
  onTestFinished(() => client.close());
  return client;
}

function put(server: EtcdEndpoint, key: string): Promise<unknown> {
  return server.post("kv/put", { key: btoa(key) });
}

async function keysOf(server: EtcdEndpoint): Promise<string[]> {
  const all = { key: btoa("\0"), range_end: btoa("\0") };
  const { kvs } = await server.post<{ kvs: { key: string }[] }>("kv/range", all);
  return kvs.map(({ key }) => atob(key));
}

/** Checks that neither a client nor a server appends a command that would stop an old server. */
async function expectOldLimits({ kv }: Library.RaftClient, server: EtcdEndpoint): Promise<void> {
  expect(await kv.quota()).toMatchObject({ quotaBytes: 48e6 });
  await expect(kv.setQuota(1e9)).rejects.toMatchObject({ code: "UPGRADE_REQUIRED" });
  await expect(kv.put("large", LARGE_VALUE)).rejects.toMatchObject({ code: "UPGRADE_REQUIRED" });
  const request = { key: btoa("large"), value: btoa(LARGE_VALUE) };
  await expect(server.post("kv/put", request)).rejects.toThrow("request is too large");
}

/** Starts a cluster of release 1.1.0 with a store. `upgrade` restarts a node with this build. */
async function startOldCluster(size: number) {
  const old = createFixture({ executable: buildRelease("1.1.0") });
  const current = createFixture({ cluster: old.cluster, env: old.env });
  const { server, servers } = await startEtcdCluster(old, size);
  const upgrade = async (id: number): Promise<void> => {
    expect(await old.node(id).stop()).toBe(0);
    const { port } = server(id);
    const node = current.up(id, "--etcd", String(port));
    await new EtcdEndpoint(port, () => node).ready();
    await current.waitUntilHealthy();
    // The old release must still decode a status report that lists services.
    await old.runUntil(["status"], /healthy:/);
  };
  return { old, current, server, servers, upgrade };
}

describe.skipIf(noPreviousReleaseReason !== null)("nodes of release 1.1.0", () => {
  it("are upgraded one at a time while a store and a state machine accept writes", async () => {
    const { old, current, server, servers, upgrade } = await startOldCluster(3);
    const client = await current.client(TIMEOUT);
    const banks = [
      await (await connectOldClient(old)).replicate("bank", BANK_1),
      await client.replicate("bank", BANK_1),
    ];
    const load = { isRunning: true, rounds: 0, keys: [] as string[] };
    const writing = (async () => {
      for (; load.isRunning; load.rounds++) {
        const key = `key ${load.rounds}`;
        await banks[load.rounds % 2]!.propose("add");
        // A put fails while its server restarts.
        await put(servers[load.rounds % 3]!, key).then(
          () => load.keys.push(key),
          () => {},
        );
      }
    })();
    await expectFailure(current, ["kv", "put", "native", "early"], 8, "1.2.0");
    const nativeRevisions: number[] = [];
    const writeNatively = async () => {
      // Unlike the puts of etcd clients, none of these may fail.
      while (load.isRunning) nativeRevisions.push((await client.kv.put("native", "x")).revision);
    };
    let writingNatively: Promise<void> | undefined;
    let watch: RunningProcess | undefined;
    for (const id of [1, 2, 3]) {
      await expect(client.replicate("bank", BANK_2)).rejects.toMatchObject({
        code: "UPGRADE_REQUIRED",
        message: expect.stringContaining("versions of state machines require raft 1.2.0"),
      });
      await banks[id % 2]!.snapshot();
      await upgrade(id);
      // The servers of both releases must also work under an upgraded leader.
      await current.run(["transfer-leader", String(id)]);
      for (const each of servers) await put(each, `after node ${id}`);
      // One upgraded node is enough for native clients, and old servers apply their writes.
      writingNatively ??= writeNatively();
      watch ??= current.start(["kv", "watch", "native", "--from", "1", "--timeout", "30s"]);
      expect(await client.kv.get(`after node ${id}`)).toMatchObject({ version: 3 });
      await client.kv.put(`native after node ${id}`, "x");
      expect(await keysOf(server(3))).toContain(`native after node ${id}`);
      if (id === 1) await expectOldLimits(client, server(1));
    }
    await until("the store is upgraded", async () => (await client.kv.quota()).quotaBytes > 48e6);
    await client.kv.put("large", LARGE_VALUE);
    await current.runUntil(["log", "--all"], /require raft 1\.2\.0/);
    const { rounds } = load;
    await until("both libraries have written in the new format", () => load.rounds > rounds + 3);
    load.isRunning = false;
    await Promise.all([writing, writingNatively]);
    await watch!.waitForLine(new RegExp(`^${nativeRevisions.at(-1)}\t`));
    expect(watch!.stdoutLines).toEqual(nativeRevisions.map((each) => `${each}\tput\tnative\tx`));
    await expectFailure(old, ["backup", "copy"], 8, "raft 1.2.0 or later");

    expect(await (await client.replicate("bank", BANK_2)).propose("bonus")).toBe(load.rounds + 100);
    expect(load.keys).not.toEqual([]);
    for (const id of [1, 2, 3])
      expect(await keysOf(server(id))).toEqual(expect.arrayContaining(load.keys));
    await current.node(1).stop();
    await expectFailure(old, ["up", "--id", "1"], 8, "the data requires raft 1.2.0 or later");
  });

  it("get back a store that a foreign command has stopped, when they are upgraded", async () => {
    const { old, server, upgrade } = await startOldCluster(1);
    await put(server(1), "before");
    await (await (await connectOldClient(old)).replicate("etcd", FOREIGN)).propose({ type: "put" });
    await old.node(1).waitForLine(/it is not a byte array/);
    await upgrade(1);
    await put(server(1), "later");
    expect(await keysOf(server(1))).toEqual(["before", "later"]);
  });

  it("stop a separate server of 1.1.0 after their upgrade, and keep its keys and leases", async () => {
    const { old, server, upgrade } = await startOldCluster(1);
    const separate = await startEtcdServer(old);
    await separate.ready();
    await separate.post("lease/grant", { ID: 7, TTL: 600 });
    await put(separate, "before");
    await upgrade(1);
    await separate.owner.waitForLine(/upgrade this server/);
    const renewal = await server(1).post("lease/keepalive", { ID: 7 });
    expect(renewal).toMatchObject({ result: { TTL: "600" } });
    expect(await keysOf(server(1))).toEqual(["before"]);
  });

  it("delete the store at the request of the current executable", async () => {
    const { current } = await startOldCluster(1);
    await current.mustRun(["state-machine", "delete", "etcd", "--yes"]);
    expect(await (await current.client()).stateMachines()).toEqual([]);
  });
});

describe.skipIf(noPreviousReleaseReason !== null)("a replica of release 1.1.0", () => {
  it("stops at the upgrade of its state machine, and cannot start from a later snapshot", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    const [oldClient, client] = [await connectOldClient(fixture), await fixture.client(TIMEOUT)];
    const old = await oldClient.replicate("bank", BANK_1);
    await old.propose("add");
    await old.snapshot();
    const bank = await client.replicate("bank", BANK_2);
    const upgradeIndex = bank.appliedIndex;
    expect(await bank.propose("bonus")).toBe(101);

    const tooOld = { code: "CLIENT_TOO_OLD" };
    await expect(old.snapshot()).rejects.toMatchObject(tooOld);
    await expect(old.closed).rejects.toMatchObject(tooOld);
    expect(old.appliedIndex).toBeLessThan(upgradeIndex);
    await expect(oldClient.replicate("bank", BANK_1)).rejects.toMatchObject(tooOld);
    await bank.snapshot();
    await expect(oldClient.replicate("bank", BANK_1)).rejects.toMatchObject(tooOld);
    expect(await (await client.replicate("bank", BANK_2)).read(({ total }) => total)).toBe(101);
  });

  it("cannot change the store with a command, a snapshot or a deletion", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    await put(server(1), "kept");
    const client = await connectOldClient(fixture);
    const foreign = await client.replicate("etcd", FOREIGN);
    for (const call of [
      () => foreign.propose({ type: "put" }),
      () => foreign.propose(Buffer.from("bytes")),
      () => foreign.propose(Uint8Array.of(1, 2, 3)),
      () => foreign.snapshot(),
      () => client.deleteStateMachine("etcd"),
    ])
      await expect(call()).rejects.toMatchObject({
        code: "PERMISSION_DENIED",
        message: expect.stringContaining('"etcd" is reserved for the key-value store'),
      });
    await server(1).kill();
    await server(1).ready();
    expect(await keysOf(server(1))).toEqual(["kept"]);
  });
});
