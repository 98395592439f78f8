/** What the real disk does where the system refuses. */

import { expect, it } from "vitest";
import { retryWhileFileBusy } from "../../../src/os/file-system.ts";

/** Refuses so often, then does it. */
function heldFor(refusals: number, code: string) {
  const tried = { times: 0 };
  const change = (): void => {
    tried.times += 1;
    if (tried.times <= refusals) throw Object.assign(new Error(code), { code });
  };
  return { tried, change };
}

it("on Windows a file that a virus scanner holds is renamed when it lets go", () => {
  const { tried, change } = heldFor(3, "EBUSY");
  retryWhileFileBusy(change, "win32");
  expect(tried.times).toBe(4);
});

it.each([
  ["ENOSPC", "win32"],
  ["EPERM", "linux"],
])("%s on %s is told at once", (code, platform) => {
  const { tried, change } = heldFor(1, code);
  expect(() => retryWhileFileBusy(change, platform)).toThrow(code);
  expect(tried.times).toBe(1);
});
