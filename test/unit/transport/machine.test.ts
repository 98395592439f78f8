/** This machine's addresses, and how large a datagram to an address may be. */

import type { networkInterfaces } from "node:os";
import { expect, it } from "vitest";
import {
  connectedInterfaces,
  datagramSizeLimits,
  homeDirectoryOf,
  ipv4Interfaces,
  localHosts,
} from "../../../src/os/host.ts";

it("a machine's former address is another machine's by now, and gets datagrams that pass a network", () => {
  let own = ["192.168.1.5"];
  const sizeOf = datagramSizeLimits(null, () => own);
  const size = (host: string): number => sizeOf({ host, port: 7_401 });
  expect([size("192.168.1.5"), size("192.168.1.7")]).toEqual([60_000, 1_200]);
  own = ["192.168.1.7"];
  expect([size("192.168.1.5"), size("192.168.1.7")]).toEqual([1_200, 60_000]);
});

it("has the addresses that it had where the system cannot tell them now", () => {
  const before = ipv4Interfaces();
  expect(before.map(({ address }) => address)).toContain("127.0.0.1");
  const refused = (): never => {
    throw new Error("getifaddrs returned an error");
  };
  expect(ipv4Interfaces(refused)).toEqual(before);
  expect(connectedInterfaces(refused)).toEqual(connectedInterfaces());
});

it("asks the system for its addresses every 5 s at most, which some take 100 ms to tell", () => {
  let asked = 0;
  const ask = (): ReturnType<typeof networkInterfaces> => {
    asked += 1;
    const address = `10.0.0.${asked}`;
    const rest = { netmask: "255.255.255.0", mac: "", internal: false, cidr: null };
    return { eth0: [{ address, family: "IPv4", ...rest }] };
  };
  const later = 1e12;
  const hosts = [0, 1, 4_999, 5_000, 9_999].map((ms) => localHosts(false, later + ms, ask)[0]);
  expect(hosts).toEqual(["10.0.0.1", "10.0.0.1", "10.0.0.1", "10.0.0.2", "10.0.0.2"]);
  expect(asked).toBe(2);
});

it("knows the home directory of another account by its name, and of none that does not exist", () => {
  expect(homeDirectoryOf("root")).toMatch(/^\/.*root$/);
  expect(homeDirectoryOf("nobody-of-that-name")).not.toMatch(/^\//);
  expect(homeDirectoryOf("$(pwd)")).toBe("");
});
