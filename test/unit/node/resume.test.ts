/** How a node handles the request to stop waiting for a successor cluster. */

import { describe, expect, it } from "vitest";
import {
  Bootstrapper,
  type BootstrapperDependencies,
} from "../../../src/node/bootstrap/bootstrapper.ts";
import type { KnownSuccessor } from "../../../src/node/bootstrap/successors.ts";
import { stub } from "../../support/stub.ts";

const NOW_MS = 100_000;
const WAITING = ["A", "B"].map((clusterId) => ({ clusterId, resumed: false }));

/** Returns a node that waits for clusters A and B, and last had contact with A `ageMs` ago. */
function waitingNode(ageMs: number) {
  const identity: { successors: readonly KnownSuccessor[] } = { successors: WAITING };
  const connection = { remote: { hello: { clusterId: "A" } }, lastContactMs: NOW_MS - ageMs };
  const founding = new Bootstrapper(
    stub<BootstrapperDependencies>({
      clock: { monotonicMs: () => NOW_MS },
      directory: {
        identity,
        writeSuccessorClusters: (children) => (identity.successors = children),
      },
      endpoint: { nodes: () => [connection], helloChanged: () => {} },
    }),
  );
  return { founding, identity };
}

describe("Founding.resume", () => {
  it("changes nothing if the successor responded within one keep-alive interval", () => {
    const { founding, identity } = waitingNode(8_000);
    expect(founding.resume(["A", "B"], NOW_MS)).toBe("A");
    expect(identity.successors).toEqual(WAITING);
  });

  it("keeps waiting for a successor that the user did not confirm", () => {
    const { founding, identity } = waitingNode(10_000);
    expect(founding.resume(["A"], NOW_MS)).toBeNull();
    expect(identity.successors).toEqual([{ clusterId: "A", resumed: true }, WAITING[1]]);
  });
});
