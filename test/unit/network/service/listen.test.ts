/** Tests the options of the connections that a service accepts. */

import { readFileSync } from "node:fs";
import { type AddressInfo, connect } from "node:net";
import { describe, expect, it, onTestFinished } from "vitest";
import { listenTcp } from "../../../../src/network/service/listen.ts";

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
