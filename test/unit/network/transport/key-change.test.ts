/** Tests with which keys a node starts, given the keys that it has accepted until then. */

import { describe, expect, it } from "vitest";
import { chooseKeyAtStart, isRotationStep } from "../../../../src/network/transport/key-change.ts";
import {
  type ClusterKey,
  fingerprintOf,
  generateKey,
  unauthenticatedKey,
  withPreviousKey,
} from "../../../../src/network/transport/key.ts";
import { seededEntropy } from "../../../support/transport/seeded-entropy.ts";

const keyOf = (seed: number) => generateKey("lab", seededEntropy(seed));
const [A, B, C, NONE] = [keyOf(1), keyOf(2), keyOf(3), unauthenticatedKey("lab")];
const [BA, CB, FIRST] = [withPreviousKey(B, A), withPreviousKey(C, B), withPreviousKey(A, NONE)];

type Row = [string, ClusterKey[] | undefined, ClusterKey, ClusterKey | null, boolean];

describe("the key of a starting node", () => {
  it.each<Row>([
    // The situation, the recorded keys, the given key, the key in use, and whether that is a step.
    ["continues a rotation if nothing is recorded", undefined, BA, BA, false],
    ["begins a rotation", [A], BA, BA, true],
    ["begins the rotation to a first key", [NONE], FIRST, FIRST, true],
    ["continues a rotation", [B, A], BA, BA, false],
    ["finishes a rotation", [B, A], B, B, true],
    ["begins the next rotation after a missed finish", [B, A], CB, CB, true],
    ["stays the same", [B], B, B, false],
    ["lacks a previous key that was dropped", [B], BA, B, false],
    ["lacks a dropped key during the next rotation", [C, B], BA, B, false],
    ["is required after the rotation to a first key", [A], FIRST, A, false],
    ["lacks any previous key after a restore", [], BA, B, false],
    ["is refused if it is from an earlier rotation", [C], BA, null, false],
    ["is refused if it would reopen the cluster", [B], FIRST, null, false],
    ["goes back to the key from before the rotation", [B, A], A, A, false],
    ["goes back to a retired key with a finished file", [B], A, A, false],
    ["is given up", [B], NONE, NONE, false],
  ])("%s", (_, keys, given, expected, isStep) => {
    const recorded = keys?.map(fingerprintOf);
    const key = chooseKeyAtStart(given, recorded);
    expect([key, key !== null && isRotationStep(key, recorded)]).toEqual([expected, isStep]);
  });
});
