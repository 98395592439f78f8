/**
 * A program that forwards the connections of a Unix socket to a loopback port. If it runs in a
 * network namespace, clients outside can reach a server that listens only on loopback.
 *
 *     bun port-relay.ts PATH PORT
 */
import { connect, createServer } from "node:net";

const [path = "", port] = process.argv.slice(2);

createServer((client) => {
  const server = connect({ host: "127.0.0.1", port: Number(port), noDelay: true });
  const close = (): void => void [client, server].map((socket) => socket.destroy());
  for (const socket of [client, server]) socket.on("error", close).on("close", close);
  client.pipe(server).pipe(client);
}).listen(path, () => console.log("listening"));

// End with the parent, even if that is killed.
process.stdin.on("end", () => process.exit()).resume();
