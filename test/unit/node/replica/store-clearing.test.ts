/** Tests when the leader empties the store, and at which revision the empty store begins. */

import { describe, expect, it } from "vitest";
import { decode } from "../../../../src/base/schema.ts";
import {
  type ClearDependencies,
  proposeClear,
} from "../../../../src/node/replica/store-clearing.ts";
import { clearPayload, type StoreState, UNUSED_STORE } from "../../../../src/formats/store-log.ts";
import { revisionFromClock } from "../../../../src/formats/successor.ts";
import { stub } from "../../../support/stub.ts";

const NOW_MS = Date.UTC(2030, 0);
const USED = { ...UNUSED_STORE, firstCommandIndex: 11 };
const CLEARED = { ...USED, clear: { index: 90, timeMs: 0, revision: 2 ** 50 } };

/** Returns the payloads that a leader appends if its log ends at index 100. */
function clear(store: StoreState, knownIndex: number, knownRevision: number, wallMs = NOW_MS) {
  const appended: unknown[] = [];
  const deps = stub<ClearDependencies>({
    log: { lastIndex: 100, state: { summary: { store } } },
    predecessor: null,
    append: (_: number, payload: Uint8Array) => 100 + appended.push(decode(clearPayload, payload)),
  });
  proposeClear(deps, { type: "clearStore", knownIndex, knownRevision }, wallMs);
  return appended;
}

describe("proposeClear", () => {
  it.each([
    ["the clock's revision", USED, 50, NOW_MS, revisionFromClock(NOW_MS)],
    ["more than any command can have used, if the clock is wrong", USED, 0, 0, 93],
    ["more than an import has brought", USED, 2 ** 52, NOW_MS, 2 ** 52 + 92],
    ["more than before, even if no service knows the revision", CLEARED, 0, NOW_MS, 2 ** 50 + 12],
  ])("starts the empty store at %s", (_, store, knownRevision, wallMs, revision) => {
    expect(clear(store, 95, knownRevision, wallMs)).toEqual([{ revision }]);
  });

  it.each([
    ["a retransmission", CLEARED, 89],
    ["an unused store", UNUSED_STORE, 95],
    ["a client that knows a longer log", USED, 101],
  ])("appends nothing for %s", (_, store, knownIndex) => {
    expect(clear(store, knownIndex, 0)).toEqual([]);
  });
});
