/** Tests the encoding of discovery beacons and queries, and the rejection of forged ones. */

import { describe, expect, it } from "vitest";
import {
  decodeDiscovery,
  encodeBeacon,
  encodeQuery,
  isDiscoveryDatagram,
} from "../../../../src/network/discovery/beacon.ts";
import type { MsgpackValue } from "../../../../src/base/msgpack.ts";
import {
  beaconOf,
  bootId,
  forgeDiscoveryDatagram,
} from "../../../support/discovery/discovery-fixture.ts";

/** Returns the fields of a valid beacon, in their order on the wire. */
function validFields(): MsgpackValue[] {
  return ["raft", 0, 7, null, 1, 1, new Uint8Array(16), "ana@lab-07", 7_401, [1], false];
}

describe("size of discovery datagrams", () => {
  it("matches the query and response sizes that WIRE.md documents", () => {
    const queryBytes = (address: string): number =>
      encodeQuery({ senderId: bootId(2), interface: address, method: "unicast", beacon: null })
        .length;
    const common = { clusterId: bootId(1), keyTag: 0xffff_ffff, port: 7_401 };
    const typical = beaconOf(1, {
      ...common,
      cluster: "raft",
      userHost: "ana@lab-07",
      state: { type: "member", term: 1, leader: 2 },
    });
    const largest = (character: string) =>
      beaconOf(999, {
        ...common,
        cluster: "x".repeat(32),
        userHost: character.repeat(64),
        state: { type: "waiting", for: Array.from({ length: 16 }, (_, index) => 984 + index) },
      });
    expect(["0.0.0.0", "192.168.100.200"].map(queryBytes)).toEqual([61, 69]);
    const beacons = [typical, largest("x"), largest("€")];
    expect(beacons.map((beacon) => encodeBeacon(beacon).length)).toEqual([101, 236, 364]);
  });
});

describe("encoding of discovery messages", () => {
  it("round-trips the largest possible query", () => {
    const ids = Array.from({ length: 16 }, (_, position) => 984 + position);
    const names = { cluster: "x".repeat(32), userHost: "x".repeat(64), clusterId: bootId(1) };
    const beacon = beaconOf(999, { ...names, state: { type: "waiting", for: ids } });
    const query = {
      senderId: bootId(2),
      interface: "255.255.255.255",
      method: "broadcast",
    } as const;
    const bytes = encodeQuery({ ...query, beacon });
    expect(decodeDiscovery(bytes)).toEqual({ type: "query", query: { ...query, beacon } });
  });

  it("distinguishes discovery datagrams from transport datagrams by their first bytes", () => {
    expect(isDiscoveryDatagram(encodeBeacon(beaconOf(1)))).toBe(true);
    expect(isDiscoveryDatagram(Buffer.from("rF\u0001\u0001"))).toBe(false);
    expect(isDiscoveryDatagram(new Uint8Array(0))).toBe(false);
    expect(decodeDiscovery(Buffer.from("rF\u0001\u0001"))).toBe("not discovery");
  });

  it("rejects a node's announcement if a field is invalid, but ignores unknown extra fields", () => {
    expect(decodeDiscovery(forgeDiscoveryDatagram(validFields(), 2))).toMatchObject({
      type: "beacon",
    });
    const invalidFields: readonly (readonly [number, MsgpackValue])[] = [
      ...["", "-raft", "a/b", "x".repeat(33), 1].map((cluster) => [0, cluster] as const),
      ...[2, "closed"].map((auth) => [1, auth] as const),
      [2, 2 ** 32],
      [3, "00"],
      [4, 256],
      [5, 1_000],
      [6, null],
      [7, "x".repeat(65)],
      ...[0, 65_536].map((port) => [8, port] as const),
      ...[[], [4], [0, [1_000]], [1, 1], [2, 1], [3, -1]].map((state) => [9, state] as const),
      [10, 0],
    ];
    for (const [position, value] of invalidFields) {
      const fields = validFields();
      fields[position] = value;
      expect([position, value, typeof decodeDiscovery(forgeDiscoveryDatagram(fields, 2))]).toEqual([
        position,
        value,
        "string",
      ]);
    }
    expect(decodeDiscovery(forgeDiscoveryDatagram(validFields().slice(0, -1), 2))).toBeTypeOf(
      "string",
    );
    // The decoder ignores extra fields at the end, because a newer version may add fields.
    expect(decodeDiscovery(forgeDiscoveryDatagram([...validFields(), 1], 2))).toEqual(
      decodeDiscovery(forgeDiscoveryDatagram(validFields(), 2)),
    );
    expect(decodeDiscovery(forgeDiscoveryDatagram(validFields(), 3))).toBe("unknown message type");
  });
});
