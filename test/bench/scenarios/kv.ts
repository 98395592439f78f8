/** The scenarios for the key-value store. Their parts are in `../kv/`. */
import { measureKvSize, QUOTA_BYTES } from "../kv/size.ts";
import { KV_SOAK_SETTINGS, runKvSoak } from "../kv/soak.ts";
import type { Scenario } from "../scenario.ts";

/** The scenarios that measure the resource use of the key-value store. */
export const kvScenarios: readonly Scenario[] = [
  {
    name: "kv-soak",
    description: "memory and disk use during ten minutes of overwrites and lease renewals",
    isDefault: false,
    settings: KV_SOAK_SETTINGS,
    run: runKvSoak,
  },
  sizeScenario("kv-size", 500),
  sizeScenario("kv-size-large", 100_000),
];

function sizeScenario(name: string, pairBytes: number): Scenario {
  return {
    name,
    description: `a full store with keys of ${pairBytes} bytes, beside a real etcd`,
    isDefault: false,
    settings: { quotaBytes: QUOTA_BYTES, pairBytes },
    run: (context) => measureKvSize(context, pairBytes),
  };
}
