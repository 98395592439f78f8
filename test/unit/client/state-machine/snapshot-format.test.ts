/** Tests the conversion between a state and the chunks of its snapshot. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  captureSnapshot,
  restoreSnapshot,
} from "../../../../src/client/state-machine/snapshot-format.ts";

const LIST = { snapshot: (state: unknown[]) => state, restore: (values: unknown[]) => values };

function copies(chunks: Iterable<Uint8Array>): Uint8Array[] {
  return Array.from(chunks, (chunk) => chunk.slice());
}

describe("captureSnapshot", () => {
  it("fills every chunk but the last, whatever the sizes of the values", () => {
    const check = (state: string[], chunkBytes: number): void => {
      const chunks = copies(captureSnapshot(LIST, state, chunkBytes));
      expect(chunks.slice(0, -1).filter(({ length }) => length !== chunkBytes)).toEqual([]);
      expect(restoreSnapshot(LIST, chunks)).toEqual(state);
    };
    fc.assert(
      fc.property(fc.array(fc.string({ size: "+1" })), fc.integer({ min: 1, max: 50 }), check),
    );
  });

  it("keeps a Buffer apart from a Uint8Array, because their methods differ", () => {
    const state = [Buffer.from("hi"), Uint8Array.of(1, 2)];
    const restored = restoreSnapshot<unknown[]>({}, copies(captureSnapshot({}, state, 100)));
    expect(restored.map(String)).toEqual(["hi", "1,2"]);
  });

  it("captures the state at the time of the call, although the chunks are read later", () => {
    for (const definition of [{}, LIST]) {
      const state: unknown[] = ["a"];
      const chunks = captureSnapshot(definition, state, 4);
      state.push("b");
      expect(restoreSnapshot(definition, copies(chunks))).toEqual(["a"]);
    }
  });

  it("encodes the values from snapshot() only as their chunks are requested", () => {
    const chunks = captureSnapshot(LIST, ["x".repeat(20), () => 1], 10)[Symbol.iterator]();
    expect(chunks.next().done).toBe(false);
    expect(() => copies({ [Symbol.iterator]: () => chunks })).toThrow(
      "snapshot()[1] is a function",
    );
  });

  it("keeps the stored layout, which is a length of 4 bytes before each value", () => {
    const [chunk] = copies(captureSnapshot(LIST, [1, "ab"], 100));
    expect(Buffer.from(chunk!).toString("hex")).toBe(
      "00000007a676616c756573000000010100000003a26162",
    );
  });
});

describe("restoreSnapshot", () => {
  it("loads a snapshot of the whole state unchanged if restore() was added later", () => {
    const chunks = copies(captureSnapshot({}, { value: 1 }, 100));
    expect(restoreSnapshot(LIST, chunks)).toEqual({ value: 1 });
  });

  it.each([0, 1, 2])("rejects a list of %i values if the definition has no restore()", (length) => {
    const chunks = copies(
      captureSnapshot(
        LIST,
        Array.from({ length }, () => ({})),
        100,
      ),
    );
    expect(() => restoreSnapshot({}, chunks)).toThrow("needs restore()");
  });

  it.each([2, 5, 13, 18])(
    "rejects a snapshot that ends after %i bytes, inside a value",
    (length) => {
      const [chunk] = copies(captureSnapshot(LIST, ["abcdefgh"], 100));
      expect(() => restoreSnapshot(LIST, [chunk!.subarray(0, length)])).toThrow("truncated");
    },
  );
});
