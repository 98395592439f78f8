/** Tests the conversion of system errors to disk errors. */

import { describe, expect, it } from "vitest";
import { toDiskError } from "../../../../src/base/os/disk.ts";

describe("toDiskError", () => {
  it("does not repeat the file path if the system's error message already contains it", () => {
    const text = "EACCES: permission denied, open '/data/lock'";
    const thrown = Object.assign(new Error(text), { code: "EACCES" });
    expect(toDiskError(thrown, "/data/lock").message).toBe("/data/lock: EACCES: permission denied");
  });
});
