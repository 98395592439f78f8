/** Tests the port-forwarding command that `raft ui` prints over SSH. */

import { describe, expect, it } from "vitest";
import { formatForwardingAdvice } from "../../../../src/web/commands/browser.ts";

describe("formatForwardingAdvice", () => {
  it.each([
    [{ SSH_CONNECTION: "10.0.0.5 50000 10.0.0.7 22" }, "ana@10.0.0.7"],
    [{ SSH_CONNECTION: "fd00::5 50000 fd00::7 2222" }, "-p 2222 ana@fd00::7"],
    [{ SSH_TTY: "/dev/pts/0" }, "ana@lab-07"],
  ])("names the user's way to this machine in %j", (environment, destination) => {
    const lines = formatForwardingAdvice(7_400, { environment }, "ana@lab-07")?.split("\n");
    expect(lines).toContain(`    ssh -N -L 7400:127.0.0.1:7400 ${destination}`);
  });

  it("returns null outside an SSH session", () => {
    expect(formatForwardingAdvice(7_400, { environment: {} }, "ana@lab-07")).toBeNull();
  });
});
