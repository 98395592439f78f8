/** Tests the parsing and classification of addresses and host names. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  type Address,
  commonPrefixBits,
  formatAddress,
  ipBytes,
  isIpv4,
  isLoopback,
  externalAddress,
  parseAddress,
  parseIp,
  splitUserHost,
} from "../../../src/base/hosts.ts";

describe("isIpv4", () => {
  it("accepts only four dot-separated numbers from 0 to 255", async () => {
    await fc.assert(fc.property(fc.ipV4(), (address) => isIpv4(address)));
    for (const text of [
      "",
      "1.2.3",
      "1.2.3.4.",
      "1.2.3.4.5",
      "01.2.3.4",
      "256.1.1.1",
      "a.b.c.d",
      "1.2.3.4\n",
      " 1.2.3.4",
    ]) {
      expect([text, isIpv4(text)]).toEqual([text, false]);
    }
  });
});

describe("parseIp", () => {
  it.each([
    ["10.0.0.8", "10.0.0.8"],
    ["2001:DB8:0::01", "2001:db8::1"],
    ["[2001:db8:0:0:1:0:0:1]", "2001:db8::1:0:0:1"],
    ["2001:db8::1:1:1:1:1", "2001:db8:0:1:1:1:1:1"],
    ["64:ff9b::10.0.0.8", "64:ff9b::a00:8"],
    ["0::0", "::"],
  ])("spells %s as %s", (text, host) => {
    expect(parseIp(text)).toBe(host);
  });

  it.each(["", "lab", "[10.0.0.8]", "[::1", "1::2::3", "::1]/[", "fd00::1%eth0", "FEBF::1"])(
    "rejects %j",
    (text) => expect(parseIp(text)).toBeNull(),
  );

  it("rejects an IPv4 address in IPv6 notation, which would give a machine a second name", () => {
    expect(["::ffff:127.0.0.1", "::FFFF:7f00:1"].map(parseIp)).toEqual([null, null]);
  });

  it("keeps the bytes of an IPv6 address, wherever its zeros are", async () => {
    const bytes = fc.array(fc.constantFrom(0, 0, 0, 1, 0xab), { minLength: 15, maxLength: 15 });
    await fc.assert(
      fc.property(bytes, (rest) => {
        const all = Uint8Array.of(0x20, ...rest);
        const address = Buffer.from(all).toString("hex").match(/.{4}/g)!.join(":");
        expect(ipBytes(parseIp(address)!)).toEqual(all);
      }),
    );
  });
});

describe("commonPrefixBits", () => {
  it.each([
    ["10.0.0.1", "10.0.1.1", 23],
    ["10.0.0.1", "138.0.0.1", 0],
    ["10.0.0.1", "10.0.0.1", 32],
    ["2001:db8::1", "2001:db8:0:1::1", 63],
    ["::1", "::", 127],
    ["0.0.0.0", "::", 0],
  ])("finds that %s and %s share %i bits", (first, second, bits) => {
    expect(commonPrefixBits(first, second)).toBe(bits);
  });
});

describe("isLoopback", () => {
  it("accepts exactly ::1 and the addresses whose first number is 127", () => {
    const hosts = ["127.0.0.1", "127.9.9.9", "::1", "10.127.0.1", "1.27.0.1", "127::1", "::11"];
    expect(hosts.filter(isLoopback)).toEqual(hosts.slice(0, 3));
  });
});

describe("splitUserHost", () => {
  it.each([
    ["ana@lab-07", "ana", "lab-07"],
    ["ana@school.example@lab-07", "ana@school.example", "lab-07"],
    ["lab-07", "", "lab-07"],
    ["", "", ""],
  ])("splits user@host text at the last @ (input: %j)", (text, user, host) => {
    expect(splitUserHost(text)).toEqual({ user, host });
  });
});

describe("parseAddress", () => {
  it("needs brackets around an IPv6 address, whose last group looks like a port", () => {
    expect(parseAddress("[2001:DB8::1]:7401")).toEqual({ host: "2001:db8::1", port: 7_401 });
    expect(formatAddress({ host: "2001:db8::1", port: 7_401 })).toBe("[2001:db8::1]:7401");
    expect(parseAddress("2001:db8::1:7401")).toBeNull();
  });

  it("parses the output of formatAddress, and rejects malformed addresses", async () => {
    await fc.assert(
      fc.property(fc.ipV4(), fc.integer({ min: 1, max: 65_535 }), (host, port) => {
        expect(parseAddress(formatAddress({ host, port }))).toEqual({ host, port });
      }),
    );
    for (const text of ["", "10.0.0.8", "10.0.0.8:", "10.0.0.8:0", "10.0.0.8:65536", "lab:7401"])
      expect([text, parseAddress(text)]).toEqual([text, null]);
  });
});

describe("externalAddress", () => {
  it("prefers a peer's LAN address to a loopback or bridge address", () => {
    const [loopback, lan, other] = ["127.0.0.1", "10.0.0.8", "172.17.0.1"].map((host) => ({
      host,
      port: 7_402,
    })) as [Address, Address, Address];
    expect(externalAddress(loopback, [lan, other, loopback])).toEqual(lan);
    expect(externalAddress(other, [lan])).toEqual(other);
    expect(externalAddress(loopback, [])).toEqual(loopback);
    // An address that is advertised after the loopback address is a local bridge, which other
    // machines cannot reach.
    expect(externalAddress(other, [lan, loopback, other])).toEqual(lan);
    expect(externalAddress(other, [other, loopback])).toEqual(other);
  });
});
