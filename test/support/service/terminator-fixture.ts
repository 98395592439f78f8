/** Tries certificate files against a `TlsTerminator`, with another program as the client. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import type { AddressInfo, Socket } from "node:net";
import { systemClock } from "../../../src/base/os/clock.ts";
import { listenTcp } from "../../../src/service/listen.ts";
import { type CredentialPaths, fileCredentials } from "../../../src/service/tls/files.ts";
import { TlsTerminator } from "../../../src/service/tls/terminator.ts";

/** A program and its arguments. */
export type CommandLine = readonly [string, ...string[]];

/** The outcome of a connection that the server has admitted. */
export const ADMITTED = "admitted";

/**
 * Starts a server with the given files, and lets one client connect.
 *
 * @returns `ADMITTED`, the server's message about its files or about the client, or the client's
 *   error if it exits before it connects.
 */
export async function tryHandshake(
  files: CredentialPaths,
  commandFor: (port: number) => CommandLine,
): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  const tls = await TlsTerminator.start(fileCredentials(files), systemClock, (event) => {
    if ("message" in event) resolve(event.message);
  });
  if (tls.problem !== null) {
    tls.close();
    return promise;
  }
  const sockets: Socket[] = [];
  const server = await listenTcp("the test", { host: "127.0.0.1", port: 0 }, (socket) => {
    sockets.push(socket);
    tls.accept(socket, () => resolve(ADMITTED));
  });
  const [program, ...args] = commandFor((server.address() as AddressInfo).port);
  const client = spawn(program, args, { stdio: ["pipe", "ignore", "pipe"] });
  let errors = "";
  client.stderr.on("data", (chunk) => (errors += String(chunk)));
  const exited = once(client, "close");
  // A client that has connected causes one of the other outcomes.
  void exited.then(() => sockets.length === 0 && resolve(`the client failed: ${errors}`));
  const outcome = await promise;
  client.kill("SIGKILL");
  await exited;
  tls.close();
  server.close();
  for (const socket of sockets) socket.destroy();
  return outcome;
}
