/** What two or more folders use: assertions, addresses, ids and text of others, buggify places. */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterEach, describe, expect, it } from "vitest";
import { assert, InvariantError } from "../../../src/base/assert.ts";
import { setBuggify, buggify } from "../../../src/base/buggify.ts";
import {
  type Address,
  formatAddress,
  isIpv4,
  isLoopback,
  externalAddress,
  parseAddress,
  splitUserHost,
} from "../../../src/base/hosts.ts";
import { readId } from "../../../src/base/ids.ts";
import { printable, printableJson } from "../../../src/base/text.ts";

describe("assert", () => {
  it.each([
    ["a string", "7 is beyond 6"],
    ["a function", () => "7 is beyond 6"],
  ])("throws an InvariantError if the condition is false and the message is %s", (_, message) => {
    expect(() => assert(false, message)).toThrow(new InvariantError("7 is beyond 6"));
  });

  it("does not call the message function if the condition is true", () => {
    assert(true, () => {
      throw new Error("it was made");
    });
  });
});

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
  ])("splits %j into a user and a host at the last @", (text, user, host) => {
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
  it("returns a node's first advertised address if the node connected through loopback or a local bridge", () => {
    const [near, far, other] = ["127.0.0.1", "10.0.0.8", "172.17.0.1"].map((host) => ({
      host,
      port: 7_402,
    })) as [Address, Address, Address];
    expect(externalAddress(near, [far, other, near])).toEqual(far);
    expect(externalAddress(other, [far])).toEqual(other);
    expect(externalAddress(near, [])).toEqual(near);
    // An address that is advertised after the loopback address is a local bridge, which other
    // machines cannot reach.
    expect(externalAddress(other, [far, near, other])).toEqual(far);
    expect(externalAddress(other, [other, near])).toEqual(other);
  });
});

describe("readId", () => {
  it("returns the hex form of the 16 bytes at any offset, regardless of which IDs are cached", () => {
    // With only four possible values per byte, many IDs repeat or collide in the cache of `readId`.
    const byte = fc.constantFrom(0, 1, 0x80, 0xff);
    const bytes = fc.uint8Array({ minLength: 16, maxLength: 60 });
    const narrow = fc.array(byte, { minLength: 16, maxLength: 60 });
    const whole = fc.oneof(
      bytes,
      narrow.map((list) => Uint8Array.from(list)),
    );
    fc.assert(
      fc.property(fc.array(fc.tuple(whole, fc.nat(44)), { maxLength: 60 }), (reads) => {
        for (const [list, wish] of reads) {
          const at = Math.min(wish, list.length - 16);
          const expected = Buffer.from(list.slice(at, at + 16)).toString("hex");
          expect(readId(list, at)).toBe(expected);
        }
      }),
      { numRuns: 300 },
    );
  });

  it("returns the correct text for alternating IDs that collide in the cache", () => {
    const place = Uint8Array.from({ length: 16 }, (_, at) => (at < 8 ? 7 : at));
    for (let byte = 8; byte < 16; byte++) {
      const other = place.with(byte, 0xee);
      for (const one of [place, other, place, other])
        expect(readId(one, 0)).toBe(Buffer.from(one).toString("hex"));
    }
  });
});

describe("printable", () => {
  it.each([
    ["zoë@große-kiste \u{1f600}", "zoë@große-kiste \u{1f600}"],
    ["two\nlines\r\tand \u001b[31mred", "two\\nlines\\r\\tand \\x1b[31mred"],
    ["\u0000\u007f\u0085\u009b", "\\x00\\x7f\\u0085\\u009b"],
    ["\u2028\u202e\u2066", "\\u2028\\u202e\\u2066"],
  ])("formats %j as %j, and does not escape the result a second time", (text, shown) => {
    expect(printable(text)).toBe(shown);
    expect(printable(shown)).toBe(shown);
  });
});

describe("printableJson", () => {
  it("escapes terminal control characters without changing the parsed value", () => {
    const value = { entry: "a\u001b\u009b31m\u202e\n\u007f" };
    const json = printableJson(value);
    expect(json).toBe('{"entry":"a\\u001b\\u009b31m\\u202e\\n\\u007f"}');
    expect(JSON.parse(json)).toEqual(value);
  });
});

const SOURCES = join(import.meta.dirname, "../../../src");

describe("buggify", () => {
  afterEach(() => setBuggify(null));

  it("returns true only at the sites that setBuggify has enabled", () => {
    expect(buggify("small batch")).toBe(false);
    setBuggify((place) => place === "small batch");
    expect([buggify("small batch"), buggify("yield")]).toEqual([true, false]);
    setBuggify(null);
    expect(buggify("small batch")).toBe(false);
  });

  it("is never enabled by production code", () => {
    const deciders = readdirSync(SOURCES, { recursive: true, encoding: "utf8" })
      .filter((file) => file.endsWith(".ts"))
      .filter((file) => readFileSync(join(SOURCES, file), "utf8").includes("setBuggify"));
    expect(deciders).toEqual(["base/buggify.ts"]);
  });
});
