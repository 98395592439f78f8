/** Tests the retry of operations on a busy file, and the protection of an output file. */

import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { makeFilePrivate, retryWhileFileBusy } from "../../../../src/base/os/file-system.ts";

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

describe.skipIf(process.platform === "win32")("makeFilePrivate", () => {
  it.each([0o622, 0o666])("fails for a file that another user has prepared (mode %i)", (mode) => {
    const directory = fs.mkdtempSync(join(tmpdir(), "raft-test-"));
    const descriptor = fs.openSync(join(directory, "output"), "w");
    // A file of root is trusted, so a test that runs as root gives the file away.
    if (process.geteuid?.() === 0) fs.fchownSync(descriptor, 1_000, 1_000);
    const user = vi.spyOn(process, "geteuid").mockReturnValue(fs.fstatSync(descriptor).uid + 1);
    onTestFinished(() => {
      user.mockRestore();
      fs.closeSync(descriptor);
      fs.rmSync(directory, { recursive: true });
    });
    fs.fchmodSync(descriptor, mode);
    expect(makeFilePrivate(descriptor)).toBe("failed");
  });
});
