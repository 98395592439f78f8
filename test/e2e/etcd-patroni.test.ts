/**
 * Tests Patroni and PostgreSQL with the recipe of the etcd guide. Each test has its own
 * cluster. Most tests run concurrently, because they mostly wait for a lease to expire.
 */
import { semver } from "bun";
import { describe, expect, it } from "vitest";
import { waitForLeader } from "../support/e2e/process-fixture.ts";
import {
  type DatabaseMachine,
  noPatroniReason,
  PatroniFixture,
  TTL_SECONDS,
} from "../support/etcd/patroni-fixture.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";

/** The line that Patroni logs on the primary after each renewal of its lease. */
const RENEWAL_LINE = /no action\. I am .*the leader with the lock/;

/** Waits until the primary has renewed its lease `count` more times. It renews once per second. */
async function waitForRenewals(cluster: PatroniFixture, primary: DatabaseMachine, count: number) {
  const from = primary.patroniLog.length;
  await cluster.waitUntil(`${primary.name} renews its lease ${count} times`, () => {
    expect(demotionsOf(primary)).toEqual([]);
    return primary.patroniLog.slice(from).filter((line) => RENEWAL_LINE.test(line)).length >= count;
  });
}

/** Makes `replica` the primary, as soon as Patroni allows it. */
async function switchOver(
  cluster: PatroniFixture,
  primary: DatabaseMachine,
  replica: DatabaseMachine,
) {
  await cluster.waitUntil(`Patroni lists ${replica.name} as a running replica`, async () => {
    const members = await primary.patronictl("list", "--format", "tsv");
    return new RegExp(`${replica.name}\t.*\tReplica\t(running|streaming)`).test(members);
  });
  // Patroni declines while the replica lags, as it does directly after a base backup.
  await cluster.waitUntil(`Patroni switches over to ${replica.name}`, async () => {
    const output = await primary.patronictl("switchover", "--candidate", replica.name, "--force");
    return !output.includes("Switchover failed");
  });
}

function demotionsOf(machine: DatabaseMachine): string[] {
  return machine.patroniLog.filter((line) => /demot/i.test(line));
}

/** Writes a snapshot of the store, and trims all entries that the snapshot includes. */
async function snapshotAndTrim({ host }: DatabaseMachine): Promise<void> {
  await host.mustRun(["kv", "defrag"]);
  const { storeLog } = JSON.parse(await host.mustRun(["status", "--json"])) as {
    storeLog: { snapshotIndex: number };
  };
  const before = storeLog.snapshotIndex + 1;
  const trimmed = await host.mustRun(["trim", "--before", String(before), "--yes", "--json"]);
  expect(JSON.parse(trimmed)).toMatchObject({ first: before });
}

describe.skipIf(noPatroniReason !== null)("Patroni", { timeout: 400_000 }, () => {
  // This test runs alone. Starting four clusters at once can stall the nodes, which then lengthen
  // their election timeouts until a failover takes as long as Patroni's `retry_timeout`.
  it("keeps its primary while any one raft machine stays down", async (context) => {
    const cluster = new PatroniFixture(context, 6);
    const { raft } = cluster;
    const primary = await cluster.start();

    // In the worst case, the failed node is both the Raft leader and the primary's etcd server.
    const crashed = cluster.serverOf(primary);
    const firstTerm = await raft.moveLeader(crashed);
    await raft.kill(crashed);
    await waitForLeader(raft.hosts, firstTerm);
    await waitForRenewals(cluster, primary, 2);
    expect(cluster.serverOf(primary).id).not.toBe(crashed.id);
    await raft.restart(crashed);

    // Each machine then loses power, and stays down until the lease has outlived its TTL.
    for (const host of raft.hosts) {
      const term = await raft.moveLeader(host);
      await raft.powerOff(host);
      const expiryMs = performance.now() + TTL_SECONDS * 1_000;
      await waitForLeader(raft.hosts, term);
      await cluster.waitUntil("the TTL has passed", () => performance.now() > expiryMs);
      await waitForRenewals(cluster, primary, 2);
      await cluster.waitForReplication(primary);
      expect(cluster.serverOf(primary).id).not.toBe(host.id);
      await raft.restart(host);
    }
    expect(cluster.primaryHistory).toEqual([primary.name]);
  });

  it("keeps two clusters with limited certificates apart in one store", async (context) => {
    const first = new PatroniFixture(context, 6);
    const firstPrimary = await first.start();
    const second = new PatroniFixture(context, first);
    const secondPrimary = await second.start();
    const { raft, directory } = first;
    await raft.issueCertificate("monitor", directory, "--read-only", "--prefix", "/service/");
    const options = { program: ETCDCTL, cwd: directory };
    const as = (name: string, ...args: string[]) => [
      ...["--endpoints", `${raft.firstHost.address}:2379`, "--command-timeout", "30s"],
      ...["--cacert", "ca.crt", "--cert", `${name}.crt`, "--key", `${name}.key`, ...args],
    ];
    const expectDenied = async (name: string, ...args: string[]) => {
      const { stdout, stderr } = await raft.firstHost.run(as(name, ...args), options);
      expect(stdout + stderr, args.join(" ")).toContain("permission denied");
    };
    const watch = raft.firstHost.start(as("monitor", "watch", "--prefix", "/service/"), options);
    const denials = () =>
      raft.hosts
        .flatMap((host) => host.node(host.id).lines)
        .filter((line) => /was denied/.test(line));
    expect(denials()).toEqual([]);

    for (const [own, other] of [
      [first.scope, second.scope],
      [second.scope, first.scope],
    ] as const) {
      const key = `/service/${other}/leader`;
      const fields = await raft.firstHost.mustRun(
        as("monitor", "get", key, "-w", "fields"),
        options,
      );
      const lease = BigInt(/"Lease" : (\d+)/.exec(fields)![1]!).toString(16);
      await expectDenied(own, "get", key);
      await expectDenied(own, "get", "--prefix", "/service/");
      await expectDenied(own, "watch", key);
      await expectDenied(own, "put", key, "intruder");
      await expectDenied(own, "del", key);
      await expectDenied(own, "put", `/service/${own}/x`, "x", "--lease", lease);
      await expectDenied(own, "lease", "keep-alive", "--once", lease);
      await expectDenied(own, "lease", "timetolive", lease);
      await expectDenied(own, "lease", "revoke", lease);
      await expectDenied("monitor", "del", key);
      expect(await raft.firstHost.mustRun(as(own, "lease", "list"), options)).not.toContain(lease);
    }

    // A switchover in one cluster needs all of Patroni's calls, and leaves the other one alone.
    const [candidate] = second.machinesExcept(secondPrimary);
    await switchOver(second, secondPrimary, candidate);
    await second.waitForReplication(candidate);
    await first.waitForReplication(firstPrimary);
    expect(first.primaryHistory).toEqual([firstPrimary.name]);
    expect(second.primaryHistory).toEqual([secondPrimary.name, candidate.name]);
    await watch.waitForLine(/^\/service\/second\/leader$/);
    await watch.waitForLine(/^\/service\/main\//);
  });
});

describe.skipIf(noPatroniReason !== null).concurrent("Patroni", { timeout: 400_000 }, () => {
  it("promotes a replica if the primary's machine fails after a snapshot and trim", async (context) => {
    const cluster = new PatroniFixture(context);
    const primary = await cluster.start();
    const replicas = cluster.machinesExcept(primary);

    // After the restarts, the remaining servers know the primary's lease only from the snapshot.
    await snapshotAndTrim(primary);
    for (const replica of replicas) {
      await replica.host.node(replica.host.id).stop();
      await cluster.raft.restart(replica.host);
    }
    await waitForRenewals(cluster, primary, 2);

    await cluster.raft.moveLeader(primary.host);
    await primary.powerOff();
    const promoted = await cluster.waitForPrimary(replicas);
    primary.powerOn();

    await cluster.waitForReplication(promoted);
    expect(cluster.primaryHistory).toEqual([primary.name, promoted.name]);
  });

  it("demotes a partitioned primary before it promotes a replica", async (context) => {
    const cluster = new PatroniFixture(context);
    const primary = await cluster.start();
    const replicas = cluster.machinesExcept(primary);

    // This is the worst case, because the primary can still reach the deposed leader's server.
    await cluster.raft.moveLeader(primary.host);
    const beforeRenewalMs = performance.now();
    await waitForRenewals(cluster, primary, 2);
    primary.host.dropIncomingFrom(replicas.map(({ host }) => host.address));
    for (const { host } of replicas) host.dropIncomingFrom([primary.host.address]);
    const promoted = await cluster.waitForPrimary(replicas);
    expect(performance.now() - beforeRenewalMs).toBeGreaterThan(TTL_SECONDS * 1_000);
    expect(demotionsOf(primary)).not.toEqual([]);

    // Before version 3.0.3, a demoted Patroni that reconnects can overwrite the leader key of its
    // successor (patroni#2689). It does so with etcd too, so restart it instead.
    const mustRestart = semver.satisfies(await primary.patroniVersion(), "<3.0.3");
    if (mustRestart) await primary.killPatroni();
    for (const host of cluster.raft.hosts) host.dropIncomingFrom([]);
    if (mustRestart) {
      await cluster.raft.waitForServer(primary.host);
      primary.startPatroni();
    }

    await cluster.waitForReplication(promoted);
    expect(cluster.primaryHistory).toEqual([primary.name, promoted.name]);
  });

  it("promotes the last replica after `raft recover`, and switches back on request", async (context) => {
    const cluster = new PatroniFixture(context);
    const primary = await cluster.start();
    const [survivor, lostReplica] = cluster.machinesExcept(primary);

    await Promise.all([primary.powerOff(), lostReplica.powerOff()]);
    await survivor.host.runUntil(["recover", "--yes"], 0);
    await cluster.raft.restart(survivor.host);
    await cluster.waitForPrimary([survivor]);

    await primary.host.mustRun(["wipe", String(primary.host.id), "--yes"]);
    primary.powerOn();
    await survivor.host.runUntil(["members", "add", String(primary.host.id)], 0);
    await cluster.waitForReplication(survivor, [primary]);
    expect(cluster.primaryHistory).toEqual([primary.name, survivor.name]);

    await switchOver(cluster, survivor, primary);
    await cluster.waitForReplication(primary, [survivor]);
    expect(cluster.primaryHistory).toEqual([primary.name, survivor.name, primary.name]);
  });
});
