/** Tests the options of the connections that a service accepts, and the errors of its port. */

import { readFileSync } from "node:fs";
import { type AddressInfo, connect } from "node:net";
import { describe, expect, it, onTestFinished } from "vitest";
import { ListenError, listenTcp } from "../../../src/service/listen.ts";

describe("listenTcp", () => {
  it.runIf(process.platform === "linux")("makes the kernel probe a silent client", async () => {
    const host = "127.0.0.1";
    const server = await listenTcp("the test", { host, port: 0 }, (socket) => socket.resume());
    const { port } = server.address() as AddressInfo;
    const client = connect(port, host);
    onTestFinished(() => {
      client.destroy();
      server.close();
    });
    // State 01 is "established". Timer 02 is the keepalive timer, in hundredths of a second.
    const row = new RegExp(`:0*${port.toString(16)} \\S+ 01 \\S+ 02:(\\w+)`, "i");
    const secondsUntilProbe = (): number =>
      Number.parseInt(row.exec(readFileSync("/proc/net/tcp", "utf8"))?.[1] ?? "", 16) / 100;
    await expect.poll(secondsUntilProbe, { timeout: 10_000 }).toBeLessThanOrEqual(300);
  });
});

describe("ListenError", () => {
  it.each([
    ["::", "EAFNOSUPPORT", /on \[::\]:80: IPv6 is switched off/],
    ["fd00::1", "EADDRNOTAVAIL", /on \[fd00::1\]:80: [^]* or \[::\] for all/],
    ["10.0.0.1", "EADDRNOTAVAIL", /on 10\.0\.0\.1:80: [^]* or 0\.0\.0\.0 for all/],
  ])("gives advice for the family of %s after %s", (host, code, expected) => {
    expect(new ListenError("the server", { host, port: 80 }, code).message).toMatch(expected);
  });
});
