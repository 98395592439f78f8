/** Tests the choice of the handshake that a full port closes. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { EvictionOrder } from "../../../../src/service/tls/eviction-order.ts";

/** A step adds a handshake of the named host, or removes the handshake at a position. */
const STEPS = fc.array(fc.oneof(fc.constantFrom("a", "b", "c"), fc.nat()), { size: "medium" });

describe("EvictionOrder", () => {
  it("chooses the newest handshake of the host that has had the most for the longest time", async () => {
    await fc.assert(
      fc.property(STEPS, (steps) => {
        const order = new EvictionOrder<object>();
        const open: { host: string }[] = [];
        const changedAt = new Map<string, number>();
        const countOf = (host: string) => open.filter((each) => each.host === host).length;
        for (const [at, step] of steps.entries()) {
          const isNew = typeof step === "string";
          const handshake = isNew ? { host: step } : open.splice(step % open.length, 1)[0];
          if (handshake === undefined) continue;
          if (isNew) open.push(handshake);
          order[isNew ? "add" : "remove"](handshake.host, handshake);
          changedAt.set(handshake.host, at);
          const [loser] = [...changedAt.keys()].sort(
            (a, b) => countOf(b) - countOf(a) || changedAt.get(a)! - changedAt.get(b)!,
          );
          if (open.length > 0)
            expect(order.victim()).toBe(open.findLast(({ host }) => host === loser));
        }
      }),
    );
  });
});
