/** Tests the parsing and classification of addresses and host names. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  type Address,
  formatAddress,
  isIpv4,
  isLoopback,
  externalAddress,
  parseAddress,
  splitUserHost,
} from "../../../src/base/hosts.ts";

describe("isIpv4", () => {
  it("accepts only four dot-separated numbers from 0 to 255", () => {
    fc.assert(fc.property(fc.ipV4(), (address) => isIpv4(address)));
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

describe("isLoopback", () => {
  it("accepts exactly the addresses whose first number is 127", () => {
    expect(["127.0.0.1", "127.9.9.9", "10.127.0.1", "1.27.0.1"].map(isLoopback)).toEqual([
      true,
      true,
      false,
      false,
    ]);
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
  it("parses the output of formatAddress, and rejects malformed addresses", () => {
    fc.assert(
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
