/** Tests the errors for resources that the operating system refuses. */
import { describe, expect, it } from "vitest";
import { explainSystemLimit } from "../../../../src/cli/host/system-limits.ts";

const failure = (code: string) => Object.assign(new Error(`spawn ${code}`), { code });

describe("explainSystemLimit", () => {
  it("names the limit to raise", () => {
    expect(explainSystemLimit(failure("EMFILE"), 4)?.message).toMatch(/EMFILE\n.*ulimit -n/);
  });

  it("does not explain an error that indicates a bug", () => {
    expect(explainSystemLimit(failure("EBADF"), 4)).toBeNull();
  });
});
