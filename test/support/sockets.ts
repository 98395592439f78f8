/** UDP sockets and ports that stand for other programs. */

import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";

/** Holds a port that was free, alone, until it is closed. */
export async function boundSocket(address = "0.0.0.0"): Promise<Socket> {
  const socket = createSocket("udp4");
  await once(socket.bind({ address, port: 0, exclusive: true }), "listening");
  return socket;
}

/** A UDP port that nobody has now. */
export async function freePort(): Promise<number> {
  const socket = await boundSocket();
  const { port } = socket.address();
  await once(socket.close(), "close");
  return port;
}
