/** The scenarios for the key-value store. Their parts are in `../kv/`. */
import { noGoClientReason } from "../../support/etcd/go-build.ts";
import { noEtcdReason } from "../../support/etcd/real-etcd.ts";
import { checkInstalled } from "../../support/programs.ts";
import { FRESH_SETTINGS, measureFreshPuts } from "../kv/fresh.ts";
import { HTTP_JOBS, measureHttp } from "../kv/http.ts";
import { IDLE_STORE_SETTINGS, measureIdleStore } from "../kv/idle-store.ts";
import { measureJobs, READ_STAGES, UPDATE_STAGES } from "../kv/jobs.ts";
import { KEYS, measureKvSize } from "../kv/size.ts";
import { measureSlowLink, SLOW_LINK_SETTINGS } from "../kv/slow-link.ts";
import { KV_SOAK_SETTINGS, runKvSoak } from "../kv/soak.ts";
import { loopbackReason } from "../network.ts";
import type { Scenario } from "../scenario.ts";

/** The size of a key with its value in `kv-size`. */
const PAIR_BYTES = 500;

/** The scenarios that measure the speed and the resource use of the key-value store. */
export const kvScenarios: readonly Scenario[] = [
  ...[1_000, 64, 1].map((outstanding): Scenario => ({
    name: `kv-fresh-${outstanding}`,
    description: `puts of new keys into a fresh cluster, ${outstanding.toLocaleString("en")} in flight, beside a real etcd`,
    isDefault: false,
    settings: { ...FRESH_SETTINGS, outstanding },
    run: (context, round) => measureFreshPuts(context, outstanding, round),
  })),
  {
    name: "kv-reads",
    description: "ranges, pages, lists, watches and snapshots, beside a real etcd",
    isDefault: false,
    skipReason: () => noEtcdReason() ?? noGoClientReason(),
    settings: { stages: READ_STAGES },
    run: (context, round) => measureJobs(context, READ_STAGES, round),
  },
  {
    name: "kv-update",
    description: "Kubernetes' update of 2 kB, 64 in flight with one watch, beside a real etcd",
    isDefault: false,
    skipReason: () => noEtcdReason() ?? noGoClientReason(),
    settings: { stages: UPDATE_STAGES },
    run: (context, round) => measureJobs(context, UPDATE_STAGES, round),
  },
  {
    name: "kv-http",
    description: "GET and PUT of /kv/KEY, beside the JSON API of a real etcd",
    isDefault: false,
    skipReason: () => noEtcdReason() ?? checkInstalled("wrk", "wrk"),
    settings: { jobs: HTTP_JOBS },
    run: measureHttp,
  },
  {
    name: "kv-idle",
    description: "the CPU time that an idle store adds to log appends",
    isDefault: false,
    settings: IDLE_STORE_SETTINGS,
    run: measureIdleStore,
  },
  {
    name: "kv-slow-link",
    description: "puts of 5 kB to 1 MB at 10 Mbit/s, beside a real etcd",
    isDefault: false,
    skipReason: () => loopbackReason ?? noEtcdReason(),
    settings: SLOW_LINK_SETTINGS,
    run: measureSlowLink,
  },
  {
    name: "kv-soak",
    description: "memory and disk use during ten minutes of overwrites and lease renewals",
    isDefault: false,
    settings: KV_SOAK_SETTINGS,
    run: runKvSoak,
  },
  {
    name: "kv-size",
    description: `a full store with keys of ${PAIR_BYTES} bytes, beside a real etcd`,
    isDefault: false,
    settings: { keys: KEYS, pairBytes: PAIR_BYTES },
    run: (context, round) => measureKvSize(context, PAIR_BYTES, round),
  },
];
