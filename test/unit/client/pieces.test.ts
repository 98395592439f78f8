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
import { discoveredNodeOf, rejectionOf } from "../../support/client/sample-messages.ts";
import { SIMILAR_NAMES } from "../../support/similar-names.ts";

describe("request ids", () => {
  it("a printed one comes back as it was, in any process", () => {
    const position = fc.oneof(
      fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
      fc.constantFrom(1, 35, 36, 2 ** 32, 36 ** 10 - 1, 36 ** 10, Number.MAX_SAFE_INTEGER),
    );
    fc.assert(
      fc.property(position, position, (firstSequence, sessionStartIndex) => {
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
  const busy = rejectionOf("busy");
  const lastIndexMismatch = (number: number): Rejection =>
    rejectionOf("last index mismatch", "", { number });
  it.each([
    ["no copy was sent", 0, [], busy, "not applied"],
    ["a copy is open", 1, [], busy, "unknown"],
    ["its copy was refused", 1, [1], rejectionOf("not leader"), "not applied"],
    ["the node cannot say", 1, [1], rejectionOf("unknown"), "unknown"],
    ["one of two copies is open", 2, [2], busy, "unknown"],
    ["both copies were refused", 2, [1, 2], busy, "not applied"],
    ["one refusal came twice", 2, [1, 1], busy, "unknown"],
    ["a later entry is committed behind --if-last", 2, [2], lastIndexMismatch(9), "not applied"],
    ["--if-last names an entry that may still come", 2, [2], lastIndexMismatch(7), "unknown"],
    [
      "the session was forgotten while a copy is open",
      2,
      [2],
      rejectionOf("session expired"),
      "unknown",
    ],
  ])("when %s", (_, attempts, rejectedAttemptIds, rejection, outcome) => {
    const request = { type: "append", ifLast: 8 } as AppendRequest;
    const call = new (class extends Call {
      handleResult(): void {}
    })(request, "leader", 0);
    for (let attemptId = 1; attemptId <= attempts; attemptId++)
      call.recordAttempt(attemptId, attemptId);
    for (const copy of rejectedAttemptIds) call.recordRejection(copy, rejection);
    expect(call.outcome).toBe(outcome);
  });
});

describe("clusters heard", () => {
  const clientKey = unauthenticatedKey("raft");
  const discovered = (
    id: number,
    state: Beacon["state"],
    fields: Partial<Beacon> = {},
  ): DiscoveredNode => discoveredNodeOf(id, { state, ...fields });

  it("are one row per name and key, with the leader of the highest term and whom all wait for", () => {
    const otherKey = generateKey("raft", systemEntropy);
    const clusters = groupByCluster(
      [
        discovered(2, { type: "leader", term: 7 }),
        discovered(1, { type: "member", term: 6, leader: 3 }),
        discovered(3, { type: "leader", term: 5 }, { isShuttingDown: true }),
        discovered(1, { type: "waiting", for: [2, 3] }, { cluster: "g5" }),
        discovered(2, { type: "waiting", for: [3] }, { cluster: "g5" }),
        discovered(9, { type: "nonMember" }, { auth: "key", keyTag: keyTagOf(otherKey) }),
        discovered(8, { type: "nonMember" }, { keyTag: 8, wireVersion: WIRE_VERSION + 1 }),
      ],
      clientKey,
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
  const dialed: (readonly [Address, number | undefined])[] = [];
  const network = {
    dial: (address: Address, maxAttempts?: number) => void dialed.push([address, maxAttempts]),
    query: () => undefined,
  } as unknown as ClientNetwork;
  const tracker = new LeaderTracker(
    network,
    unauthenticatedKey("raft"),
    new ClusterBinding(network, "raft", null),
    () => undefined,
  );
  const [configured, announced] = [7_401, 7_402].map((port) => ({ host: "10.0.0.1", port }));
  tracker.addAddress(configured!);
  const beacon = { cluster: "raft", isShuttingDown: false };
  tracker.handleDiscovered({
    beacon,
    address: announced!,
    heardMs: 0,
  } as unknown as DiscoveredNode);
  tracker.discover(1_000);
  expect(dialed).toEqual([
    [configured, undefined],
    [announced, 1],
    [configured, undefined],
  ]);
});
