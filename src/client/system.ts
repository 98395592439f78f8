/** Connects a client to this machine's clock and network. The simulator supplies its own. */

import { systemDiscovery } from "../network/discovery/system.ts";
import { systemClock } from "../base/os/clock.ts";
import { datagramSizeLimits } from "../base/os/host.ts";
import { openUdpSocket } from "../network/transport/udp-socket.ts";
import type { ClientEnvironment } from "./environment.ts";
import { createEnvironment, type NetworkDependencies } from "./network.ts";

/**
 * The real clock, entropy and sockets of the local host. The network interfaces are read when a
 * client connects.
 */
const systemNetworkDependencies: NetworkDependencies = {
  clock: systemClock,
  discovery: systemDiscovery,
  maxDatagramBytes: datagramSizeLimits(),
  openUdpSocket,
};

/** The default environment of a client, which uses the real clock and network. */
export const systemEnvironment: ClientEnvironment = createEnvironment(
  () => systemNetworkDependencies,
);
