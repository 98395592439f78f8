/** What processes say of themselves while a cluster is founded. */

import type { BootstrapState } from "../../../src/node/bootstrap/bootstrap-state.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import type { NodeHello } from "../../../src/protocol/hello.ts";
import { helloOf as helloOfNode } from "../transport/sample-hellos.ts";

export const CLUSTER = "raft";

/** Of each process only the last hello counts. */
export function hear(formation: BootstrapState, ...hellos: readonly NodeHello[]): void {
  for (const hello of hellos) {
    const others = formation.hellos.filter(({ bootId }) => bootId !== hello.bootId);
    formation.update([...others, hello]);
  }
}

/** A hello with everything that formation does not look at filled in. */
export function helloOf(parts: Partial<NodeHello> & Pick<NodeHello, "id">): NodeHello {
  const identity = { id: parts.id, incarnation: `${parts.id}a`, bootId: `${parts.id}a.1` };
  return {
    ...helloOfNode(identity, { clusterId: null }),
    isMember: false,
    timings: DEFAULT_TIMINGS,
    addresses: [],
    userHost: `ana@lab-0${parts.id}`,
    uptimeMs: 0,
    dataDir: null,
    ...parts,
  };
}
