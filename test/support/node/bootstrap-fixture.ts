/** Builds and delivers hellos, the messages in which nodes describe themselves to their peers. */

import type { BootstrapState } from "../../../src/node/bootstrap/bootstrap-state.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import type { NodeHello } from "../../../src/formats/hello.ts";
import { helloOf as helloOfNode } from "../transport/sample-hellos.ts";

/** The cluster name in the bootstrap tests. */
export const CLUSTER = "raft";

/** Passes hellos to `state` in order. Each hello replaces the last one from the same process. */
export function receiveHellos(state: BootstrapState, ...hellos: readonly NodeHello[]): void {
  for (const hello of hellos) {
    const others = state.hellos.filter(({ bootId }) => bootId !== hello.bootId);
    state.update([...others, hello]);
  }
}

/** Returns the hello of a node without a cluster. For node 2, the default incarnation is "2a". */
export function helloOf(overrides: Partial<NodeHello> & Pick<NodeHello, "id">): NodeHello {
  const identity = {
    id: overrides.id,
    incarnation: `${overrides.id}a`,
    bootId: `${overrides.id}a.1`,
  };
  return {
    ...helloOfNode(identity, { clusterId: null }),
    hasJoined: false,
    timings: DEFAULT_TIMINGS,
    addresses: [],
    userHost: `ana@lab-0${overrides.id}`,
    uptimeMs: 0,
    dataDir: null,
    ...overrides,
  };
}
