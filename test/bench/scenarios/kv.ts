/** The scenarios for the key-value store. Their parts are in `../kv/`. */
import { measureKvSize, QUOTA_BYTES } from "../kv/size.ts";
import { KV_SOAK_SETTINGS, runKvSoak } from "../kv/soak.ts";
import type { Scenario } from "../scenario.ts";

/** The size of a key with its value in `kv-size`. */
const PAIR_BYTES = 500;

/** The scenarios that measure the resource use of the key-value store. */
export const kvScenarios: readonly Scenario[] = [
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
    settings: { quotaBytes: QUOTA_BYTES, pairBytes: PAIR_BYTES },
    run: (context) => measureKvSize(context, PAIR_BYTES),
  },
];
