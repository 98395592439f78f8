/** Finds free UDP ports, and occupies ports to simulate other programs. */

import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { freePorts } from "../bench/free-ports.ts";

/** Binds a UDP socket exclusively to a free port. The caller must close the socket. */
export async function boundSocket(address = "0.0.0.0"): Promise<Socket> {
  const socket = createSocket("udp4");
  await once(socket.bind({ address, port: 0, exclusive: true }), "listening");
  return socket;
}

/** Returns a UDP port that is currently free. The port is not reserved. */
export async function freePort(): Promise<number> {
  const [port = 0] = await freePorts(1);
  return port;
}
