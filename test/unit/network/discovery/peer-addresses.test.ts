/** Tests how the values of `--peers` are parsed and expanded into addresses. */

import { describe, expect, it } from "vitest";
import { parsePeer } from "../../../../src/base/peer-spec.ts";
import {
  expandPeer,
  parsePeers,
  MAX_PEERS,
} from "../../../../src/network/discovery/peer-addresses.ts";

describe("parsing of --peers", () => {
  it.each([
    ["10.0.0.8", { id: null, host: "10.0.0.8", port: null }],
    ["lab-08", { id: null, host: "lab-08", port: null }],
    [" lab-08.example.org:7402 ", { id: null, host: "lab-08.example.org", port: 7402 }],
    ["2=10.0.0.8:7500", { id: 2, host: "10.0.0.8", port: 7500 }],
    ["2001:DB8:0::8", { id: null, host: "2001:db8::8", port: null }],
    ["2001:db8::8:7402", { id: null, host: "2001:db8::8:7402", port: null }],
    ["[2001:db8::8]", { id: null, host: "2001:db8::8", port: null }],
    ["2=[2001:db8::8]:7500", { id: 2, host: "2001:db8::8", port: 7500 }],
    ["2=lab-08", { id: 2, host: "lab-08", port: 7402 }],
  ])("accepts a host with an optional node ID and port: %s", (text, spec) => {
    expect(parsePeer(text)).toEqual(spec);
  });

  it.each([
    ...["", "lab 08", "-lab", "fe80::1", "10.0.0", "10.0.0.256:7401", "lab:0", "lab:65536", "lab:"],
    ...[
      "0=lab:1",
      "1000=lab:1",
      "=lab:1",
      "1=2=lab:1",
      "[lab]:1",
      "[fd00::1%eth0]:1",
      "[fd00::1]:",
    ],
  ])("rejects a malformed peer address: %j", (text) => {
    expect(parsePeer(text)).toBeNull();
  });

  it("points out an IPv6 address whose last group may be a port", () => {
    expect(
      parsePeers(["2=fd00::8:7402", "[fd00::8]:7402", "fd00::7402", "cafe:7402"]).problems,
    ).toEqual([expect.stringContaining("write [fd00::8]:7402")]);
  });

  it("uses the default ports of nodes 1 to 9 if a peer is given without a port", () => {
    const bare = expandPeer({ id: null, host: "lab", port: null }, "10.0.0.8");
    expect(bare.map(({ port }) => port)).toEqual([
      7401, 7402, 7403, 7404, 7405, 7406, 7407, 7408, 7409,
    ]);
    expect(bare.every(({ host }) => host === "10.0.0.8")).toBe(true);
    expect(expandPeer({ id: null, host: "lab", port: 7500 }, "10.0.0.8")).toEqual([
      { host: "10.0.0.8", port: 7500 },
    ]);
  });

  it("returns the valid peers, and reports invalid or excess values as problems", () => {
    expect(parsePeers(["lab", "0=lab:1"])).toMatchObject({
      peers: [{ host: "lab" }],
      problems: [expect.any(String)],
    });
    const many = parsePeers(Array.from({ length: MAX_PEERS + 1 }, (_, i) => `lab-${i}`));
    expect(many.peers).toHaveLength(MAX_PEERS);
    expect(many.problems).toHaveLength(1);
  });
});
