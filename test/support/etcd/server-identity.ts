/** Describes simulated servers for the member list. */

import type { ServerIdentity } from "../../../src/kv/etcd/server/membership.ts";

/** Returns the identity of a server on `host`. It has no URL, so it does not register. */
export function identityOn(host: string): ServerIdentity {
  return {
    name: host,
    version: "2.0.0",
    loopbackId: host,
    incarnation: host,
    clientUrls: () => [],
  };
}
