/** Tests the URLs that `raft http` prints when the gateway starts. */

import { describe, expect, it } from "vitest";
import { formatAddresses } from "../../../../src/http/commands/http.ts";

const LOOPBACK = "127.0.0.1";
const LAN = "10.0.0.9";

describe("formatAddresses", () => {
  it.each([
    [LOOPBACK, false, [`${LOOPBACK}:80/log`]],
    [LAN, false, [`${LAN}:80/metrics`]],
    [LAN, true, [`${LAN}:80/log`]],
    ["0.0.0.0", false, [`${LOOPBACK}:80/log`, `${LAN}:80/metrics`]],
    ["0.0.0.0", true, [`${LOOPBACK}:80/log`, `${LAN}:80/log`]],
    ["::1", false, ["[::1]:80/log"]],
    [
      "::",
      false,
      [`${LOOPBACK}:80/log`, "[::1]:80/log", `${LAN}:80/metrics`, "[fd00::9]:80/metrics"],
    ],
  ])(
    "lists the URLs at which clients can use the HTTP gateway (listen address: %s, has a token: %s)",
    (host, hasToken, urls) => {
      const machineHosts = [LAN, "fd00::9", LOOPBACK, "::1"];
      const lines = formatAddresses("the log", { host, port: 80 }, hasToken, machineHosts);
      expect(lines.join("\n").match(/(?<=http:\/\/)\S+/g)).toEqual(urls);
    },
  );
});
