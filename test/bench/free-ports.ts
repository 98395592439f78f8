/** Finds unused TCP ports for the servers that tests and benchmarks start. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";

/** Returns `n` distinct TCP ports that are currently unused on this machine. */
export async function freePorts(n: number): Promise<number[]> {
  const servers = Array.from({ length: n }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}
