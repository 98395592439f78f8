/** Tests the conversion of system errors to disk errors. */

import { describe, expect, it } from "vitest";
import { toDiskError } from "../../../src/os/disk.ts";

describe("toDiskError", () => {
  it("includes the path only once in the message", () => {
    const text = "EACCES: permission denied, open '/data/lock'";
    const thrown = Object.assign(new Error(text), { code: "EACCES" });
    expect(toDiskError(thrown, "/data/lock").message).toBe("/data/lock: EACCES: permission denied");
  });
});
