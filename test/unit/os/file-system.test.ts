/** Tests the retry of file operations that fail because another program has the file open. */

import { describe, expect, it } from "vitest";
import { retryWhileFileBusy } from "../../../src/os/file-system.ts";

/** Returns an operation that fails with `code` the given number of times and then succeeds. */
function failingOperation(failures: number, code: string) {
  const tried = { times: 0 };
  const change = (): void => {
    tried.times += 1;
    if (tried.times <= failures) throw Object.assign(new Error(code), { code });
  };
  return { tried, change };
}

describe("retryWhileFileBusy", () => {
  it("retries on Windows until another program, such as a virus scanner, releases the file", () => {
    const { tried, change } = failingOperation(3, "EBUSY");
    retryWhileFileBusy(change, "win32");
    expect(tried.times).toBe(4);
  });

  it.each([
    ["ENOSPC", "win32"],
    ["EPERM", "linux"],
  ])("retries only errors that indicate a busy file (not %s on %s)", (code, platform) => {
    const { tried, change } = failingOperation(1, code);
    expect(() => retryWhileFileBusy(change, platform)).toThrow(code);
    expect(tried.times).toBe(1);
  });
});
