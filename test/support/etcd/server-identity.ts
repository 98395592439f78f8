/** Describes simulated servers for the member list. */

import type { ServerIdentity } from "../../../src/kv/etcd/server/membership.ts";

/** Returns the identity of a separate server on `host`. Without a URL, it does not register. */
export function identityOn(host: string, ...urls: string[]): ServerIdentity {
  return {
    name: host,
    version: "2.0.0",
    loopbackId: host,
    incarnation: null,
    clientUrls: () => urls,
  };
}
