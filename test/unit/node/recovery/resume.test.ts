/** Tests how a node handles the request to stop waiting for a successor cluster. */

import { describe, expect, it } from "vitest";
import {
  Bootstrapper,
  type BootstrapperDependencies,
} from "../../../../src/node/bootstrap/bootstrapper.ts";
import type { KnownSuccessor } from "../../../../src/node/recovery/successors.ts";
import { stub } from "../../../support/stub.ts";

const NOW_MS = 100_000;
const WAITING = ["A", "B"].map((clusterId) => ({ clusterId, resumed: false }));

/** Returns a node that waits for clusters A and B, and last had contact with A `ageMs` ago. */
function waitingNode(ageMs: number) {
  const identity: { successors: readonly KnownSuccessor[] } = { successors: WAITING };
  const connection = { remote: { hello: { clusterId: "A" } }, lastContactMs: NOW_MS - ageMs };
  const bootstrapper = new Bootstrapper(
    stub<BootstrapperDependencies>({
      clock: { monotonicMs: () => NOW_MS },
      directory: {
        identity,
        writeSuccessorClusters: (successors) => (identity.successors = successors),
      },
      endpoint: { nodes: () => [connection], helloChanged: () => {} },
    }),
  );
  return { bootstrapper, identity };
}

describe("Bootstrapper.resume", () => {
  it("refuses to reactivate an old cluster while its restored replacement is still running", () => {
    const { bootstrapper, identity } = waitingNode(8_000);
    expect(bootstrapper.resume(["A", "B"], NOW_MS)).toBe("A");
    expect(identity.successors).toEqual(WAITING);
  });

  it("keeps an old cluster suspended if the user confirms that only one of its two replacements is gone", () => {
    const { bootstrapper, identity } = waitingNode(10_000);
    expect(bootstrapper.resume(["A"], NOW_MS)).toBeNull();
    expect(identity.successors).toEqual([{ clusterId: "A", resumed: true }, WAITING[1]]);
  });
});
