/** Connects discovery to this machine's network. The simulator supplies its own environment. */

import { systemEntropy } from "../../base/os/entropy.ts";
import type { DiscoveryEnvironment } from "./discovery.ts";
import { openLan } from "./multicast-socket.ts";
import { systemResolve } from "./resolver.ts";

/** The real random source, sockets and host name resolver. */
export const systemDiscovery: DiscoveryEnvironment = {
  entropy: systemEntropy,
  openLan,
  resolve: systemResolve,
};
