/** Tests the size of a lease in memory, on which the rule for memory in the etcd guide relies. */

import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { OVERHEAD_BYTES } from "../../../../src/formats/kv/limits.ts";

const PROGRAM = fileURLToPath(new URL("../../../support/etcd/lease-memory.ts", import.meta.url));

describe("the memory of a lease", () => {
  it("is less than 350 bytes on a new leader that is writing a snapshot", () => {
    const output = execFileSync(process.execPath, [PROGRAM], { encoding: "utf8" });
    expect(Number(output)).toBeGreaterThan(OVERHEAD_BYTES);
    expect(Number(output)).toBeLessThan(350);
  }, 60_000);
});
