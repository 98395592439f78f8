/** Tests the encoding of the payloads of internal entries. */

import { unpack } from "msgpackr/unpack";
import { describe, expect, it } from "vitest";
import { decodeMembers, encodeMembers } from "../../../src/formats/control-command.ts";

describe("encodeMembers and decodeMembers", () => {
  it("round-trip a sorted list of members, and reject an unsorted list", () => {
    const members = (["voter", "learner", "joining"] as const).map((role, i) => {
      return { id: 1 + 499 * i, incarnation: "ab".repeat(16), role };
    });
    expect(decodeMembers(encodeMembers(members))).toEqual(members);
    expect(decodeMembers(encodeMembers([...members].reverse()))).toBeNull();
    expect(unpack(encodeMembers(members.slice(0, 1)))).toMatchObject([[1, expect.anything(), 0]]);
  });
});
