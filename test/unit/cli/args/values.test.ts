/** Tests the parsers of option values, and the precedence of options over environment variables. */

import { describe, expect, it } from "vitest";
import { parseDuration, parseTimeout, type Parsed } from "../../../../src/base/parse.ts";
import { parsePeers } from "../../../../src/base/peer-spec.ts";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import {
  parseAdvertisedUrls,
  parseClusterName,
  parseEtcdAddress,
  parseHttpAddress,
  parseNodeId,
  parseVoters,
} from "../../../../src/cli/args/values.ts";

describe("option values", () => {
  const cases: readonly (readonly [(text: string) => Parsed<unknown>, string, unknown])[] = [
    [parseDuration, "500ms", 500],
    [parseDuration, "5s", 5_000],
    [parseDuration, "1.5s", 1_500],
    [parseDuration, "250", 250],
    [parseDuration, "0", null],
    [parseDuration, "5m", 300_000],
    [parseDuration, "5min", null],
    [parseDuration, "25h", null],
    [parseDuration, "-1s", null],
    [parseDuration, "", null],
    [parseDuration, "99999999s", null],
    [parseNodeId, "1", 1],
    [parseNodeId, "999", 999],
    [parseNodeId, "0", null],
    [parseNodeId, "1000", null],
    [parseNodeId, "abc", null],
    [parseNodeId, "1.5", null],
    [parseNodeId, "+1", null],
    [parseClusterName, "g4", "g4"],
    [parseClusterName, "a.b_c-D", "a.b_c-D"],
    [parseClusterName, ".hidden", null],
    [parseClusterName, "a".repeat(33), null],
    [parseClusterName, "../etc", null],
    [parseClusterName, "", null],
    [parseVoters, "5,1,2", [1, 2, 5]],
    [parseVoters, "1,1", null],
    [parseVoters, "1,,2", null],
    [parseVoters, Array.from({ length: 17 }, (_, index) => index + 1).join(), null],
    [
      parsePeers,
      "10.0.0.7,lab-08:7402, 3=lab-09:7403",
      ["10.0.0.7", "lab-08:7402", "3=lab-09:7403"],
    ],
    [parsePeers, "", []],
    [parsePeers, "fe80::1", null],
    [parsePeers, "host:99999", null],
    [parsePeers, "0=host", null],
    [parseHttpAddress, "8080", { host: "127.0.0.1", port: 8_080 }],
    [parseHttpAddress, "0.0.0.0:8080", { host: "0.0.0.0", port: 8_080 }],
    [parseHttpAddress, "[FD00:0::1]:8080", { host: "fd00::1", port: 8_080 }],
    [parseEtcdAddress, "[::]:0", { host: "::", port: 0 }],
    [parseHttpAddress, ":8080", null],
    [parseHttpAddress, "80x", null],
  ];
  it.each(cases)(
    "parses a valid value and rejects an invalid one (case %#: %o with %s)",
    (parse, text, value) => {
      const parsed = parse(text);
      expect(parsed.ok ? parsed.value : null).toEqual(value);
    },
  );

  it.each<[string, (text: string) => Parsed<unknown>, string]>([
    [":::8080", parseHttpAddress, "use '[::]:8080'"],
    ["2001:db8::1:8080", parseHttpAddress, "use '[2001:db8::1]:8080'"],
    ["2001:db8::1", parseEtcdAddress, "'[2001:db8::7]:8080'"],
    ["[fe80::1]:8080", parseHttpAddress, "link-local"],
    ["[fd00::1%eth0]:0", parseEtcdAddress, "zones"],
    ["https://[fe80::1]:2379", parseAdvertisedUrls, "link-local"],
    ["https://fd00::1:2379", parseAdvertisedUrls, "'https://[2001:db8::7]:2379'"],
  ])("explains the mistake in the IPv6 address %s", (text, parse, expected) => {
    expect(parse(text)).toEqual({ ok: false, rule: expect.stringContaining(expected) });
  });

  it("prefers the option to the environment variable, and treats an empty variable as unset", () => {
    const read = (args: object, environment: object): number =>
      new ArgumentReader({ ...args }, { ...environment }).read("timeout", parseDuration, 2_000);
    expect(read({ timeout: "1s" }, { RAFT_TIMEOUT: "9s" })).toBe(1_000);
    expect(read({}, { RAFT_TIMEOUT: "9s" })).toBe(9_000);
    expect(read({}, { RAFT_TIMEOUT: "" })).toBe(2_000);
    expect(read({}, {})).toBe(2_000);
  });

  it("names the default unit if a duration without one is out of range", () => {
    expect(parseDuration("30", 5_000, 600_000)).toMatchObject({
      rule: "the duration must be from 5s to 600s, and a number without a unit means milliseconds",
    });
  });

  it("rejects a very short timeout without a unit, because the user probably meant seconds", () => {
    expect(parseTimeout("5")).toEqual({
      ok: false,
      rule: "add a unit, either 5s for seconds or 5ms for milliseconds",
    });
    expect(["5ms", "5s", "500"].map((text) => parseTimeout(text))).toEqual(
      [5, 5_000, 500].map((value) => ({ ok: true, value })),
    );
  });
});
