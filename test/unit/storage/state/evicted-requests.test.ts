/** Tests which evicted request IDs the replicated state remembers, and for how long. */

import { describe, expect, it } from "vitest";
import { NO_COMMAND } from "../../../../src/formats/control-command.ts";
import { RECORD_KIND, type RecordHeader } from "../../../../src/formats/record.ts";
import { initialStateOf } from "../../../../src/storage/directory/initial-state.ts";
import {
  EvictedRequests,
  MAX_EVICTED_REQUESTS,
} from "../../../../src/storage/state/evicted-requests.ts";
import { ReplicatedState } from "../../../../src/storage/state/replicated-state.ts";
import { BOOTSTRAP_RECORD } from "../../../support/storage/log-fixture.ts";

const chosenId = (number: number): string => number.toString(16).padStart(8, "0").padEnd(32, "f");

function headerAt(index: number, timeMs = 0, clientId = chosenId(index)): RecordHeader {
  const fields = { count: 1, term: 1, firstSequence: 1, checksum: index, bytes: 72 };
  return {
    ...fields,
    kind: RECORD_KIND.client,
    firstIndex: index,
    lastIndex: index,
    timeMs,
    clientId,
  };
}

/** Returns a state with a table of two sessions, which has applied the given records. */
function stateAfter(headers: readonly RecordHeader[]): ReplicatedState {
  const state = new ReplicatedState(initialStateOf(BOOTSTRAP_RECORD), 2);
  for (const header of headers) state.apply(header, NO_COMMAND);
  return state;
}

describe("EvictedRequests", () => {
  it("forgets exactly the IDs whose eviction a truncation undoes", () => {
    const indexes = Array.from({ length: 10_000 }, (_, i) => i + 1);
    const state = stateAfter(indexes.map((index) => headerAt(index)));
    state.rollback(1_001);
    const found = indexes.flatMap((i) => state.evictedRequests.get(chosenId(i))?.lastIndex ?? []);
    expect(found).toEqual(indexes.slice(0, 998));
  });

  it("stores no generated ID", () => {
    const headers = [1, 2, 3, 4].map((i) => headerAt(i, 0, String(i).padEnd(32, "0")));
    expect(stateAfter(headers).evictedRequests.size).toBe(0);
  });

  it("frees an ID after a minute, of which a clock jump counts as a second", () => {
    const state = stateAfter([1, 2, 3].map((index) => headerAt(index)));
    const sizes = Array.from({ length: 60 }, (_, i) => {
      state.apply(headerAt(4 + i, 86_400_000 + i * 1_000, chosenId(3)), NO_COMMAND);
      return state.evictedRequests.size;
    });
    expect(sizes.indexOf(0)).toBe(59);
  });

  it("holds a minute of IDs at the highest rate, and little more if the clock stands still", () => {
    const evicted = new EvictedRequests(0, 0);
    const cause = headerAt(1);
    const total = MAX_EVICTED_REQUESTS + 600_000;
    for (let lastIndex = 1; lastIndex <= total; lastIndex++)
      evicted.handleEviction(chosenId(lastIndex), { lastIndex, lastSequence: 1 }, cause);
    expect(evicted.get(chosenId(600_001))).toEqual({ lastIndex: 600_001, lastSequence: 1 });
    expect(evicted.size).toBeLessThan(MAX_EVICTED_REQUESTS + 524_288);
  });
});
