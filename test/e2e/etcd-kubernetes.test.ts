/**
 * Tests the Kubernetes API server on three nodes with `--etcd`. It is a demanding etcd client: it
 * keeps a watch open for each resource type, and relies on transactions, leases, compaction and
 * progress notifications.
 *
 * With `RAFT_TEST_LARGE=1`, the migration starts with 1,000 Pods instead of 20, the controller
 * manager holds its leader lease, and every machine loses power instead of only one.
 */
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import {
  createFixture,
  executable,
  type RunningProcess,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import {
  KubeApiserverFixture,
  noKubeApiserverReason,
} from "../support/etcd/kube-apiserver-fixture.ts";
import { LanEtcdFixture, listingOf } from "../support/etcd/lan-etcd-fixture.ts";
import { ETCD, noEtcdReason, realEtcdVersion } from "../support/etcd/real-etcd.ts";

const isLarge = process.env["RAFT_TEST_LARGE"] === "1";

const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";
const DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments";
const PODS = "/api/v1/namespaces/default/pods";
const SERVICE_ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts";
const SECRETS = "/api/v1/namespaces/default/secrets";
const CACHED_SECRET_READS =
  /^apiserver_watch_cache_consistent_read_total\{fallback="false",.*resource="secrets",success="true"/;
const CREATED = 201;
const CONFLICT = 409;
const GONE = 410;
/** The time that the API server may take to react on a busy machine. */
const TIMEOUT_MS = 90_000;
const WRITER_COUNT = 4;
const CONSISTENT_READ_COUNT = 3;
/** The number of objects that the test creates before it kills a leader, and again afterward. */
const OBJECTS_PER_PHASE = 20;
const DEPLOYMENT_COUNT = 200;
const REPLICAS = 5;
/** The largest content that Kubernetes allows in a ConfigMap. */
const LARGEST_DATA = { text: "x".repeat(2 ** 20) };
/** The time that the controllers may take for all Deployments on a busy machine. */
const ROLLOUT_TIMEOUT_MS = 200_000;
/** The time that one step of the guide may take on a busy machine. */
const STEP_TIMEOUT_MS = 120_000;

/**
 * Moves a store from a real etcd to raft and back, by running the commands of the etcd guide. Its
 * LAN has three hosts for raft, one for etcd and one for clients, and ends with the test.
 */
class MigrationFixture {
  readonly raft: LanEtcdFixture;
  readonly clientHost: LanHost;
  /** The client URL of the real etcd. */
  readonly etcdUrl: string;
  /** The working directory of every command, which saves copying files between the hosts. */
  readonly directory: string;
  readonly #etcdHost: LanHost;
  #etcd: RunningProcess | null = null;

  constructor() {
    const lan = createLan(5);
    this.raft = new LanEtcdFixture(lan);
    this.#etcdHost = lan[3]!;
    this.clientHost = lan[4]!;
    this.etcdUrl = `http://${this.#etcdHost.address}:2379`;
    this.directory = join(this.clientHost.directory, "work");
  }

  /** Starts the real etcd with one member, and waits until it serves clients. */
  async startEtcd(dataDirectory = "original.etcd"): Promise<void> {
    const urls = ["--listen-client-urls", this.etcdUrl, "--advertise-client-urls", this.etcdUrl];
    const options = { program: ETCD, cwd: this.directory };
    this.#etcd = this.#etcdHost.start(["--data-dir", dataDirectory, ...urls], options);
    await this.#etcd.waitForLine(/ready to serve client requests/, STEP_TIMEOUT_MS);
  }

  /** Starts the nodes, imports a snapshot of the real etcd, and ends that etcd. */
  async moveToRaft(): Promise<void> {
    await this.raft.start();
    await this.run(this.raft.firstHost, listingOf("On three machines", "key cert"));
    await this.runAsRaftClient(listingOf("On three machines", "endpoint status"));
    await this.run(this.#etcdHost, listingOf("Move from etcd", "snapshot save"));
    await this.#etcd?.kill();
    await this.run(this.raft.firstHost, listingOf("Move from etcd", "kv import"));
  }

  /** Starts a real etcd from a snapshot of the store, and ends the nodes. */
  async moveBack(): Promise<void> {
    await this.runAsRaftClient(listingOf("Move back to etcd", "snapshot save"));
    await Promise.all(this.raft.hosts.map((host) => this.raft.kill(host)));
    const tool = realEtcdVersion().startsWith("3.4.") ? "etcdctl" : "etcdutl";
    const restore = listingOf("Move back to etcd", "snapshot restore");
    await this.run(this.#etcdHost, restore.replace("etcdutl", tool));
    await this.startEtcd("restored.etcd");
  }

  /** Runs a shell script on the clients' host, with the variables that point `etcdctl` at raft. */
  runAsRaftClient(script: string): Promise<string> {
    return this.run(this.clientHost, `${listingOf("On three machines", "export")}\n${script}`);
  }

  /** Runs a shell script that must succeed, and returns its output. */
  run(host: LanHost, script: string): Promise<string> {
    const PATH = [dirname(executable), dirname(ETCD), host.env["PATH"]].join(":");
    // The default timeouts are too short on a busy machine.
    const timeouts = { ETCDCTL_DIAL_TIMEOUT: "30s", ETCDCTL_COMMAND_TIMEOUT: "60s" };
    const env = { PATH, RAFT_TIMEOUT: "60s", ...timeouts };
    const options = { program: "sh", cwd: this.directory, env, timeoutMs: STEP_TIMEOUT_MS };
    return host.mustRun(["-ec", script], options);
  }
}

/** Log messages which show that etcd lacks a feature, or gave an inconsistent response. */
const STORAGE_COMPLAINT =
  /Unimplemented|RequestWatchProgress feature is not supported|Failed to (check|parse).*version|Cache consistency check failed|PrevKv=nil/i;

/** Creates an object in a collection. Retries after a failure, whose outcome is unknown. */
async function create(
  kubernetes: KubeApiserverFixture,
  path: string,
  name: string,
  fields: object = {},
): Promise<void> {
  let attempts = 0;
  const isCreated = async () => {
    const status = await kubernetes.statusOf("POST", path, { metadata: { name }, ...fields });
    return status === CREATED || (attempts++ > 0 && status === CONFLICT);
  };
  await until(`${path}/${name} is created`, isCreated, TIMEOUT_MS);
}

/** Creates `count` more Deployments at once, and waits until every Deployment has its Pods. */
async function rollOut(kubernetes: KubeApiserverFixture, count: number): Promise<void> {
  const list = async (path: string) => (await kubernetes.list(path)).items;
  const first = (await list(DEPLOYMENTS)).length;
  const createDeployment = (name: string) => {
    const labels = { app: name };
    const template = { metadata: { labels }, spec: { containers: [{ name, image: "none" }] } };
    const spec = { replicas: REPLICAS, selector: { matchLabels: labels }, template };
    return create(kubernetes, DEPLOYMENTS, name, { spec });
  };
  await Promise.all(
    Array.from({ length: count }, (_, at) => createDeployment(`app-${first + at}`)),
  );

  // A status counts the Pods only if the watches of Deployments, ReplicaSets and Pods all deliver.
  let completeCount = 0;
  const isComplete = async () => {
    const deployments = await list(DEPLOYMENTS);
    completeCount = deployments.filter(({ status }) => status?.replicas === REPLICAS).length;
    return completeCount === first + count;
  };
  const formatFailure = () =>
    `all Deployments have their Pods, not only ${completeCount}:\n${kubernetes.logTail}`;
  await until(formatFailure, isComplete, ROLLOUT_TIMEOUT_MS, 1_000);
  expect(await list(PODS)).toHaveLength((first + count) * REPLICAS);
}

/** Creates ConfigMaps, and kills the leader while some are in flight. Returns their names. */
async function writeAcrossKill(
  kubernetes: KubeApiserverFixture,
  raft: LanEtcdFixture,
  host: LanHost,
): Promise<string[]> {
  await raft.moveLeader(host);
  const names: string[] = [];
  const write = async () => {
    while (names.length < 2 * OBJECTS_PER_PHASE) {
      const name = `map-${host.id}-${names.length}`;
      if (names.push(name) === OBJECTS_PER_PHASE) await raft.kill(host);
      await create(kubernetes, CONFIG_MAPS, name);
    }
  };
  await Promise.all(Array.from({ length: WRITER_COUNT }, write));
  await create(kubernetes, CONFIG_MAPS, `large-${host.id}`, { data: LARGEST_DATA });
  return [...names, `large-${host.id}`];
}

/**
 * Checks that the servers respond to progress requests. No secret changes, so only a progress
 * notification can bring their watch cache up to date. Without one, the API server falls back to
 * reading from etcd. A periodic notification could serve one read by chance, but not several in a
 * row.
 */
async function expectCachedReads(kubernetes: KubeApiserverFixture, migration: MigrationFixture) {
  const isCached = async () => {
    const before = await kubernetes.metric(CACHED_SECRET_READS);
    for (let i = 0; i < CONSISTENT_READ_COUNT; i++) {
      await migration.runAsRaftClient("etcdctl put unrelated value");
      await kubernetes.list(SECRETS);
    }
    return (await kubernetes.metric(CACHED_SECRET_READS)) - before >= CONSISTENT_READ_COUNT;
  };
  await until("the watch cache serves consistent reads", isCached, TIMEOUT_MS);
}

/** Kills each node in turn, and checks that the controllers, a watch and compaction continue. */
async function expectWorkAcrossKills(
  kubernetes: KubeApiserverFixture,
  migration: MigrationFixture,
) {
  const { raft } = migration;
  const { revision, items: imported } = await kubernetes.list(CONFIG_MAPS);
  const events = kubernetes.watch(CONFIG_MAPS, revision);
  const names: string[] = [];
  const waitForEvents = () => {
    const formatFailure = () =>
      `${names.length} events, not ${events.length} up to ${JSON.stringify(events.at(-1))?.slice(0, 500)}:\n${kubernetes.logTail}`;
    return until(formatFailure, () => events.length >= names.length, TIMEOUT_MS);
  };
  for (const host of raft.hosts) {
    names.push(...(await writeAcrossKill(kubernetes, raft, host)));
    await waitForEvents();
    await rollOut(kubernetes, 2);
    await expectCachedReads(kubernetes, migration);
    await raft.restart(host);
  }

  const oldList = `${CONFIG_MAPS}?resourceVersion=${revision}&resourceVersionMatch=Exact`;
  const isGone = async () => (await kubernetes.statusOf("GET", oldList)) === GONE;
  await until(`revision ${revision} is compacted`, isGone, TIMEOUT_MS, 250);
  await expect(migration.runAsRaftClient(`etcdctl get any --rev ${revision}`)).rejects.toThrow(
    "required revision has been compacted",
  );
  await create(kubernetes, CONFIG_MAPS, "after-compaction");
  names.push("after-compaction");
  await waitForEvents();

  // The watch has delivered each object exactly once, in the order of the revisions.
  const created = (await kubernetes.list(CONFIG_MAPS)).items
    .toSorted((a, b) => Number(a.metadata.resourceVersion) - Number(b.metadata.resourceVersion))
    .slice(imported.length);
  expect(created.map(({ metadata }) => metadata.name).toSorted()).toEqual(names.toSorted());
  expect(events).toMatchObject(created.map((object) => ({ type: "ADDED", object })));
  const intact = created.filter(({ data }) => data?.["text"] === LARGEST_DATA.text);
  expect(intact.length).toBe(raft.hosts.length);
}

/** Ends Kubernetes, moves the store, and checks that a new API server finds the same objects. */
async function expectSameAfter(
  before: KubeApiserverFixture,
  move: () => Promise<KubeApiserverFixture>,
): Promise<KubeApiserverFixture> {
  const objectsOf = (kubernetes: KubeApiserverFixture) =>
    Promise.all([PODS, CONFIG_MAPS].map(async (path) => (await kubernetes.list(path)).items));
  const objects = await objectsOf(before);
  await before.kill();
  const after = await move();
  // The objects include their revisions.
  expect(await objectsOf(after)).toEqual(objects);
  return after;
}

function complaintsOf(kubernetes: KubeApiserverFixture): string[] {
  return kubernetes.process.lines.filter((line) => STORAGE_COMPLAINT.test(line));
}

const noMigrationReason = noLanReason ?? noEtcdReason();
if (noMigrationReason !== null) console.warn(`skipped: migration (${noMigrationReason})`);

describe.skipIf(noKubeApiserverReason !== null)("Kubernetes", { timeout: 1_500_000 }, () => {
  it("moves from etcd, works while each machine is down, and moves back", async (context) => {
    if (noMigrationReason !== null) context.skip();
    const migration = new MigrationFixture();
    const { raft, clientHost } = migration;
    const startOnEtcd = () =>
      KubeApiserverFixture.start(clientHost, `--etcd-servers=${migration.etcdUrl}`);
    await migration.startEtcd();
    const onEtcd = await startOnEtcd();
    await create(onEtcd, SERVICE_ACCOUNTS, "default");
    await create(onEtcd, CONFIG_MAPS, "imported", { data: LARGEST_DATA });
    onEtcd.startControllers(isLarge);
    await rollOut(onEtcd, isLarge ? DEPLOYMENT_COUNT : 4);

    const onRaft = await expectSameAfter(onEtcd, async () => {
      await migration.moveToRaft();
      await migration.run(raft.firstHost, listingOf("Kubernetes", "key cert"));
      const flags = listingOf("Kubernetes", "--etcd-servers")
        .replaceAll("/etc/kubernetes/pki", migration.directory)
        .split("\n");
      // Compact during the test, and pass the watch of the ConfigMaps directly to the store.
      flags.push("--etcd-compaction-interval=15s", "--watch-cache-sizes=configmaps#0");
      return KubeApiserverFixture.start(clientHost, ...flags);
    });
    onRaft.startControllers(isLarge);
    await expectWorkAcrossKills(onRaft, migration);

    // The API server takes up to 40 s to give up a connection to a machine without power.
    for (const host of isLarge ? raft.hosts : [raft.firstHost]) {
      await raft.moveLeader(host);
      await raft.powerOff(host);
      await create(onRaft, CONFIG_MAPS, `without-${host.id}`, { data: LARGEST_DATA });
      await rollOut(onRaft, 2);
      await raft.restart(host);
    }
    await onRaft.ready();
    expect(complaintsOf(onRaft)).toEqual([]);

    const backOnEtcd = await expectSameAfter(onRaft, () => migration.moveBack().then(startOnEtcd));
    backOnEtcd.startControllers(isLarge);
    await rollOut(backOnEtcd, 2);
  });

  it("creates the 1,000 Pods of 200 Deployments in a new store", async () => {
    // Use a long election timeout, so that a busy machine does not cause an election by itself.
    const { fixture, urls } = await startEtcdCluster(
      createFixture(),
      3,
      "--election-timeout",
      "1s",
    );
    const kubernetes = await KubeApiserverFixture.start(
      fixture,
      `--etcd-servers=${urls.join(",")}`,
    );
    await create(kubernetes, SERVICE_ACCOUNTS, "default");
    kubernetes.startControllers();
    await rollOut(kubernetes, DEPLOYMENT_COUNT);
    expect(complaintsOf(kubernetes)).toEqual([]);
  });
});
