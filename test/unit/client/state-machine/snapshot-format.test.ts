/** Tests the conversion between a state and the chunks of its snapshot. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  captureSnapshot,
  SnapshotReader,
} from "../../../../src/client/state-machine/snapshot-format.ts";
import { restoreSnapshot } from "../../../support/restore-snapshot.ts";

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

  it("rejects an iterator over the state itself, which would show later commands", () => {
    const definition = { snapshot: (state: Set<number>) => state.values() as never };
    expect(() => captureSnapshot(definition, new Set([1]), 10)).toThrow("array or a generator");
  });

  it("keeps the stored layout, which is a length of 4 bytes before each value", () => {
    const [chunk] = copies(captureSnapshot(LIST, [1, "ab"], 100));
    expect(Buffer.from(chunk!).toString("hex")).toBe(
      "00000007a676616c756573000000010100000003a26162",
    );
  });
});

describe("SnapshotReader", () => {
  it("passes each value to a loader before a generator has produced the next but one", () => {
    const steps: string[] = [];
    function* produce(): Generator<string> {
      for (const letter of "abc") {
        steps.push(`write ${letter}`);
        yield letter.repeat(20);
      }
    }
    const add = (value: unknown) => steps.push(`read ${(value as string)[0]}`);
    const definition = {
      snapshot: () => produce(),
      createLoader: () => ({ add, finish: () => steps }),
    };
    expect(restoreSnapshot(definition, captureSnapshot(definition, [], 10)).join()).toBe(
      "write a,write b,read a,write c,read b,read c",
    );
  });

  it("reads a snapshot that exceeds the 4 GiB of the largest Buffer", () => {
    const state = { count: 0 };
    const createLoader = () => ({ add: () => state.count++, finish: () => state });
    const reader = new SnapshotReader({ createLoader }, 1);
    const [layout] = copies(captureSnapshot(LIST, [], 100));
    const [chunk] = copies(captureSnapshot(LIST, [new Uint8Array(2 ** 18)], 2 ** 19));
    reader.add(layout!);
    for (let i = 0; i < 2 ** 14; i++) reader.add(chunk!.subarray(layout!.length));
    expect(reader.bytes).toBeGreaterThan(2 ** 32);
    expect(reader.finish().count).toBe(2 ** 14);
  }, 60_000);

  it("returns byte arrays that later chunks do not overwrite", () => {
    const state = [1, 2, 3].flatMap((n) => [
      Buffer.alloc(9, n),
      new Uint8Array(9).fill(n),
      Int32Array.of(n),
    ]);
    expect(restoreSnapshot(LIST, captureSnapshot(LIST, state, 16))).toEqual(state);
  });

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
