/**
 * Tests the Kubernetes API server on three nodes with `--etcd`. It is a demanding etcd client: it
 * keeps a watch open for each resource type, and relies on transactions, leases, compaction and
 * progress notifications.
 */
import { describe, expect, it } from "vitest";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import {
  KubeApiserverFixture,
  noKubeApiserverReason,
} from "../support/etcd/kube-apiserver-fixture.ts";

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
/** The number of objects that the test creates before it kills the leader, and again afterward. */
const OBJECTS_PER_PHASE = 60;
const DEPLOYMENT_COUNT = 200;
const REPLICAS = 5;
/** The time that the controllers may take for all Deployments on a busy machine. */
const ROLLOUT_TIMEOUT_MS = 200_000;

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

describe.skipIf(noKubeApiserverReason !== null)("kube-apiserver", { timeout: 400_000 }, () => {
  it("creates, watches and compacts across a leader kill", async () => {
    // Use a long election timeout, so that a busy machine does not cause an election by itself.
    const etcd = await startEtcdCluster(createFixture(), 3, "--election-timeout", "1s");
    const { fixture } = etcd;
    const kubernetes = await KubeApiserverFixture.start(
      fixture,
      `--etcd-servers=${etcd.urls.join(",")}`,
      "--etcd-compaction-interval=10s",
    );
    const events = await kubernetes.watch(
      CONFIG_MAPS,
      (await kubernetes.list(CONFIG_MAPS)).revision,
    );

    // Kill the leader while the other writers have requests in flight.
    const names: string[] = [];
    let killedTerm = 0;
    const killLeader = async () => {
      const { id, term } = await fixture.leader();
      killedTerm = term;
      await fixture.node(id).kill();
    };
    const write = async () => {
      while (names.length < 2 * OBJECTS_PER_PHASE) {
        const name = `map-${names.length}`;
        if (names.push(name) === OBJECTS_PER_PHASE) await killLeader();
        await create(kubernetes, CONFIG_MAPS, name);
      }
    };
    await Promise.all(Array.from({ length: WRITER_COUNT }, write));
    const survivor = etcd.server((await fixture.leader(killedTerm)).id);

    // No secret changes, so only a progress notification can bring their watch cache up to date.
    // Without one, the API server falls back to reading from etcd. A periodic notification could
    // serve one read by chance, but not several in a row.
    await until("the watch cache serves consistent reads", async () => {
      const before = await kubernetes.metric(CACHED_SECRET_READS);
      for (let i = 0; i < CONSISTENT_READ_COUNT; i++) {
        await survivor.post("kv/put", { key: btoa("unrelated") });
        await kubernetes.list(SECRETS);
      }
      return (await kubernetes.metric(CACHED_SECRET_READS)) - before >= CONSISTENT_READ_COUNT;
    });

    const { revision } = await kubernetes.list(CONFIG_MAPS);
    await create(kubernetes, CONFIG_MAPS, "before-compaction");
    const oldList = `${CONFIG_MAPS}?resourceVersion=${revision}&resourceVersionMatch=Exact`;
    const isGone = async () => (await kubernetes.statusOf("GET", oldList)) === GONE;
    await until(`revision ${revision} is compacted`, isGone, TIMEOUT_MS, 250);
    await expect(survivor.post("kv/range", { key: btoa("any"), revision })).rejects.toThrow(
      "required revision has been compacted",
    );
    await create(kubernetes, CONFIG_MAPS, "after-compaction");
    names.push("before-compaction", "after-compaction");

    // The watch has delivered each object exactly once, in the order of the revisions.
    const { items } = await kubernetes.list(CONFIG_MAPS);
    expect(items.map(({ metadata }) => metadata.name).toSorted()).toEqual(names.toSorted());
    await until(
      () =>
        `${names.length} events; the last of ${events.length} is ${JSON.stringify(events.at(-1))}`,
      () => events.length >= names.length,
    );
    const byRevision = items.toSorted(
      (a, b) => Number(a.metadata.resourceVersion) - Number(b.metadata.resourceVersion),
    );
    expect(events).toMatchObject(byRevision.map((object) => ({ type: "ADDED", object })));

    await kubernetes.ready();
    expect(kubernetes.process.lines.filter((line) => STORAGE_COMPLAINT.test(line))).toEqual([]);
  });
});

const noControllersReason =
  noKubeApiserverReason ??
  (Bun.which("kube-controller-manager") === null
    ? "needs the kube-controller-manager command"
    : null);
if (noControllersReason !== null) console.warn(`skipped: Deployments (${noControllersReason})`);

describe.skipIf(noControllersReason !== null)(
  "kube-controller-manager",
  { timeout: 500_000 },
  () => {
    it("creates the 1,000 Pods of 200 Deployments", async () => {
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
      const manager = kubernetes.startControllers(fixture, ["deployment", "replicaset"]);
      const createDeployment = (name: string) => {
        const labels = { app: name };
        const template = { metadata: { labels }, spec: { containers: [{ name, image: "none" }] } };
        const spec = { replicas: REPLICAS, selector: { matchLabels: labels }, template };
        return create(kubernetes, DEPLOYMENTS, name, { spec });
      };
      await Promise.all(
        Array.from({ length: DEPLOYMENT_COUNT }, (_, at) => createDeployment(`app-${at}`)),
      );

      // A status counts the Pods only if the watches of Deployments, ReplicaSets and Pods all
      // deliver.
      let completeCount = 0;
      const isComplete = async () => {
        const { items } = await kubernetes.list(DEPLOYMENTS);
        completeCount = items.filter(({ status }) => status?.replicas === REPLICAS).length;
        return completeCount === DEPLOYMENT_COUNT;
      };
      const formatFailure = () =>
        `all Deployments have their Pods, not only ${completeCount}:\n${manager.lines.slice(-5).join("\n")}`;
      await until(formatFailure, isComplete, ROLLOUT_TIMEOUT_MS, 2_000);
      expect((await kubernetes.list(PODS)).items).toHaveLength(DEPLOYMENT_COUNT * REPLICAS);
      expect(kubernetes.process.lines.filter((line) => STORAGE_COMPLAINT.test(line))).toEqual([]);
    });
  },
);
