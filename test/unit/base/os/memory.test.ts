/** Tests the reading of memory limits. */

import { totalmem } from "node:os";
import { describe, expect, it } from "vitest";
import { memoryLimitBytes } from "../../../../src/base/os/memory.ts";

describe("memoryLimitBytes", () => {
  it.each<[string, string | null, Record<string, string>, number]>([
    ["a machine without cgroups", null, {}, totalmem()],
    ["a container", "0::/\n", { "memory.max": "7000\n" }, 7_000],
    ["a parent group", "0::/a/b\n", { "a/memory.max": "5\n", "a/b/memory.max": "max\n" }, 5],
    ["version 1", "5:cpu:/b\n4:memory:/a\n", { "memory/a/memory.limit_in_bytes": "9\n" }, 9],
  ])("finds the limit of %s", (_, groups, files, expected) => {
    const read = (path: string) =>
      path === "/proc/self/cgroup" ? groups : (files[path.replace("/sys/fs/cgroup/", "")] ?? null);
    expect(memoryLimitBytes(read)).toBe(expected);
  });
});
