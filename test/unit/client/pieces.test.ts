/** The small pure parts of the client: request ids, outcomes, clusters heard. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { Address } from "../../../src/base/hosts.ts";
import { ClusterBinding } from "../../../src/client/binding.ts";
import { Call, type Rejection } from "../../../src/client/call.ts";
import { groupByCluster } from "../../../src/client/discovered-clusters.ts";
import type { ClientNetwork } from "../../../src/client/environment.ts";
import { LeaderTracker } from "../../../src/client/leader-tracker.ts";
import {
  generateClientId,
  parseRequestId,
  formatRequestId,
} from "../../../src/client/request-id.ts";
import type { Beacon } from "../../../src/discovery/beacon.ts";
import type { DiscoveredNode } from "../../../src/discovery/discovered-nodes.ts";
import { systemEntropy } from "../../../src/os/entropy.ts";
import type { AppendRequest } from "../../../src/protocol/requests.ts";
import { WIRE_VERSION } from "../../../src/transport/datagram.ts";
import { keyTagOf, generateKey, unauthenticatedKey } from "../../../src/transport/key.ts";
import { hintOf, refusal } from "../../support/client/fake-cluster.ts";
import { SIMILAR_NAMES } from "../../support/similar-names.ts";

describe("request ids", () => {
  it("a printed one comes back as it was, in any process", () => {
    const place = fc.oneof(
      fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
      fc.constantFrom(1, 35, 36, 2 ** 32, 36 ** 10 - 1, 36 ** 10, Number.MAX_SAFE_INTEGER),
    );
    fc.assert(
      fc.property(place, place, (firstSequence, sessionStartIndex) => {
        const id = { clientId: generateClientId(systemEntropy), firstSequence, sessionStartIndex };
        expect(parseRequestId(formatRequestId(id))).toEqual(id);
      }),
    );
  });

  it("that differ only in case, spacing or Unicode form are different", () => {
    const ids = SIMILAR_NAMES.map((text) => parseRequestId(text).clientId);
    expect(new Set(ids).size).toBe(SIMILAR_NAMES.length);
  });

  it("any other text is a name of the user's own: the same client for the same text, without a session start", () => {
    expect(parseRequestId("order 66")).toEqual({
      clientId: parseRequestId("order 66").clientId,
      firstSequence: 1,
      sessionStartIndex: 0,
    });
    expect(parseRequestId("order 66").clientId).toMatch(/^[0-9a-f]{32}$/);
    expect(parseRequestId("order 67").clientId).not.toBe(parseRequestId("order 66").clientId);
    for (const text of [
      "",
      "9f2c81d0",
      "9f2c81d07a6b5c4d-0-1",
      "9f2c81d07a6b5c4d-1-0",
      "9F2C81D07A6B5C4D-1-1",
      "9f2c81d07a6b5c4d-zzzzzzzzzzz-1",
    ]) {
      expect(parseRequestId(text)).toMatchObject({ firstSequence: 1, sessionStartIndex: 0 });
    }
  });
});

describe("what may be said of a request", () => {
  const busy = refusal("busy");
  const last = (number: number): Rejection => refusal("last index mismatch", "", { number });
  it.each([
    ["no copy was sent", 0, [], busy, "not applied"],
    ["a copy is open", 1, [], busy, "unknown"],
    ["its copy was refused", 1, [1], refusal("not leader"), "not applied"],
    ["the node cannot say", 1, [1], refusal("unknown"), "unknown"],
    ["one of two copies is open", 2, [2], busy, "unknown"],
    ["both copies were refused", 2, [1, 2], busy, "not applied"],
    ["one refusal came twice", 2, [1, 1], busy, "unknown"],
    ["a later entry is committed behind --if-last", 2, [2], last(9), "not applied"],
    ["--if-last names an entry that may still come", 2, [2], last(7), "unknown"],
    [
      "the session was forgotten while a copy is open",
      2,
      [2],
      refusal("session expired"),
      "unknown",
    ],
  ])("when %s", (_, copies, refused, reason, verdict) => {
    const request = { type: "append", ifLast: 8 } as AppendRequest;
    const call = new (class extends Call {
      handleResult(): void {}
    })(request, "leader", 0);
    for (let copy = 1; copy <= copies; copy++) call.recordAttempt(copy, copy);
    for (const copy of refused) call.recordRejection(copy, reason);
    expect(call.outcome).toBe(verdict);
  });
});

describe("clusters heard", () => {
  const own = unauthenticatedKey("raft");
  const hint = (id: number, state: Beacon["state"], fields: Partial<Beacon> = {}): DiscoveredNode =>
    hintOf(id, { state, ...fields });

  it("are one row per name and key, with the leader of the highest term and whom all wait for", () => {
    const secret = generateKey("raft", systemEntropy);
    const clusters = groupByCluster(
      [
        hint(2, { type: "leader", term: 7 }),
        hint(1, { type: "member", term: 6, leader: 3 }),
        hint(3, { type: "leader", term: 5 }, { isShuttingDown: true }),
        hint(1, { type: "waiting", for: [2, 3] }, { cluster: "g5" }),
        hint(2, { type: "waiting", for: [3] }, { cluster: "g5" }),
        hint(9, { type: "nonMember" }, { auth: "key", keyTag: keyTagOf(secret) }),
        hint(8, { type: "nonMember" }, { keyTag: 8, wireVersion: WIRE_VERSION + 1 }),
      ],
      own,
    );
    expect(
      clusters.map(({ cluster, keyDiffers, version, leader, waitingFor, nodes }) => [
        cluster,
        keyDiffers ? version : "ours",
        leader?.id,
        waitingFor,
        nodes.map(({ id }) => id),
      ]),
    ).toEqual([
      ["g5", "ours", undefined, [3], [1, 2]],
      ["raft", "ours", 2, [], [1, 2]],
      ["raft", "same", undefined, [], [9]],
      ["raft", "newer", undefined, [], [8]],
    ]);
  });
});

// ---------------------------------------------------------------------------------------------
// Where a client looks for nodes.

it("asks an address once for each beacon that names it, and what was typed again and again", () => {
  const asked: (readonly [Address, number | undefined])[] = [];
  const wire = {
    dial: (address: Address, triesMax?: number) => void asked.push([address, triesMax]),
    query: () => undefined,
  } as unknown as ClientNetwork;
  const finder = new LeaderTracker(
    wire,
    unauthenticatedKey("raft"),
    new ClusterBinding(wire, "raft", null),
    () => undefined,
  );
  const [typed, named] = [7_401, 7_402].map((port) => ({ host: "10.0.0.1", port }));
  finder.addAddress(typed!);
  const beacon = { cluster: "raft", isShuttingDown: false };
  finder.handleDiscovered({ beacon, address: named!, heardMs: 0 } as unknown as DiscoveredNode);
  finder.discover(1_000);
  expect(asked).toEqual([
    [typed, undefined],
    [named, 1],
    [typed, undefined],
  ]);
});
