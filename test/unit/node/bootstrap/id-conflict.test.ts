/** Tests which of two processes keeps a node ID that both of them use. */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord } from "../../../../src/base/types.ts";
import { createBootstrapRecord } from "../../../../src/node/bootstrap/bootstrap-record.ts";
import { resolveIdConflict } from "../../../../src/node/bootstrap/id-conflict.ts";
import { clusterIdOf } from "../../../../src/formats/cluster-id.ts";
import { CLUSTER, helloOf } from "../../../support/node/bootstrap-fixture.ts";

/** Returns a bootstrap record. Each incarnation starts with its node's ID, for example "2a". */
function recordOf(...incarnations: string[]): BootstrapRecord {
  return createBootstrapRecord(
    CLUSTER,
    incarnations.map((incarnation) => ({ id: Number.parseInt(incarnation, 10), incarnation })),
  );
}

const RECORD = recordOf("1a", "2a", "3a");

describe("resolveIdConflict", () => {
  it("makes two processes with the same node ID agree on which one keeps the ID, whatever their states", () => {
    const contenders = [null, RECORD, recordOf("1b", "2b", "3b")].flatMap((bootstrapRecord) =>
      [false, true].flatMap((hasJoined) =>
        ["2a", "2b", "2c"].flatMap((incarnation) =>
          ["x", "y"].flatMap((bootId) =>
            [0, 1_000, 60_000].map((uptimeMs) =>
              helloOf({
                id: 2,
                bootstrapRecord,
                hasJoined,
                incarnation,
                bootId,
                uptimeMs,
              }),
            ),
          ),
        ),
      ),
    );
    const opposite = { local: "remote", remote: "local", neither: "neither", both: "both" };
    for (const local of contenders)
      for (const remote of contenders)
        expect(resolveIdConflict(remote, local)).toBe(opposite[resolveIdConflict(local, remote)]);
  });

  const newNode = helloOf({ id: 2, bootId: "x", incarnation: "2x", uptimeMs: 60_000 });
  const younger = helloOf({ id: 2, bootId: "y", incarnation: "2y", uptimeMs: 10_000 });
  const accepted = helloOf({
    id: 2,
    bootId: "z",
    incarnation: "2a",
    uptimeMs: 1,
    bootstrapRecord: RECORD,
  });
  const member = { ...accepted, bootId: "m", incarnation: "2m", hasJoined: true };
  const initialMember = { ...member, bootId: "f", incarnation: "2a", uptimeMs: 90_000 };
  const otherCluster = { ...initialMember, bootstrapRecord: recordOf("1b", "2a", "3b") };
  const copiedDirectory = helloOf({ id: 2, bootId: "t", incarnation: "2x", uptimeMs: 70_000 });
  const predecessor = {
    clusterId: clusterIdOf(RECORD),
    index: 9,
    term: 1,
    checksum: 1,
    gapEnd: 1e9,
    clockMs: null,
    firstIndex: 1,
    earlierGaps: [],
  };
  const addedToSuccessor = { ...member, bootstrapRecord: { ...recordOf("1h"), predecessor } };
  const recoveredFromCopy = { ...member, bootstrapRecord: { ...recordOf("2m"), predecessor } };
  const sameUptime = helloOf({ id: 2, bootId: "w", incarnation: "2w", uptimeMs: 60_500 });

  it.each([
    ["a member rather than a node that is still bootstrapping", member, accepted, "local"],
    ["a member rather than a new node", member, newNode, "local"],
    ["a node that has agreed to a bootstrap rather than a new node", accepted, newNode, "local"],
    ["the new node that has run longer", newNode, younger, "local"],
    [
      "the node with the larger data directory ID if both started together",
      newNode,
      sameUptime,
      "local",
    ],
    [
      "a replacement member rather than the initial member that it replaced",
      member,
      initialMember,
      "local",
    ],
    [
      "the member that has run longer if the two belong to unrelated clusters",
      otherCluster,
      member,
      "local",
    ],
    [
      "neither process if one data directory is a copy of the other",
      newNode,
      copiedDirectory,
      "neither",
    ],
    ["both sides if they are in fact the same process", newNode, newNode, "both"],
    [
      "both members if one was added to a cluster that was recovered from the other's cluster",
      initialMember,
      addedToSuccessor,
      "both",
    ],
    [
      "the member that has run longer if the other was recovered from a copy of its data",
      initialMember,
      recoveredFromCopy,
      "local",
    ],
  ] as const)(
    "chooses which process keeps a duplicate node ID: %s",
    (_, local, remote, outcome) => {
      expect(resolveIdConflict(local, remote)).toBe(outcome);
      expect(resolveIdConflict(remote, local)).toBe(outcome === "local" ? "remote" : outcome);
    },
  );
});
