/** Tests the assertion that stops the program if an invariant is broken. */

import { describe, expect, it } from "vitest";
import { assert, InvariantError } from "../../../src/base/assert.ts";

describe("assert", () => {
  it.each([
    ["a string", "7 is beyond 6"],
    ["a function", () => "7 is beyond 6"],
  ])(
    "throws an InvariantError with the given message if the condition is false (message given as %s)",
    (_, message) => {
      expect(() => assert(false, message)).toThrow(new InvariantError("7 is beyond 6"));
    },
  );

  it("builds a lazy error message only if the assertion fails", () => {
    assert(true, () => {
      throw new Error("the message function was called");
    });
  });
});
