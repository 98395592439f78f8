/** Tests which initial voters a list of peers implies. */

import { describe, expect, it } from "vitest";
import { defaultVoters } from "../../../src/base/peer-spec.ts";

describe("defaultVoters", () => {
  it.each([
    [2, "1=a,2=b,3=c,4=d", [1, 2, 3, 4]],
    [2, "4=d,1=a,3=c", [1, 2, 3, 4]],
    [10, "20=b:7000,20=c,3=d", [3, 10, 20]],
    [1, "1=a", [1, 2, 3]],
    [2, "1=a", [1, 2, 3]],
    [1, "2=b,c,4=d", [1, 2, 3]],
  ])("gives node %i with the peers %s the voters %j", (id, peers, value) => {
    expect(defaultVoters(id, peers.split(","))).toEqual({ ok: true, value });
  });

  it("rejects more nodes than a cluster can have", () => {
    const peers = Array.from({ length: 16 }, (_, at) => `${at + 1}=a`);
    expect([16, 17].map((id) => defaultVoters(id, peers).ok)).toEqual([true, false]);
  });
});
