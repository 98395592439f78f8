/** Starts the service of service.ts. The program's argument is the name of the instance. */

import { RaftClient } from "raft-lan";
import { runService } from "./service.ts";

const connect = () => RaftClient.connect({ cluster: "local" });
const shutdown = new AbortController();
// Launchers such as npm can deliver one Ctrl-C twice, so the handlers must stay in place.
// nodemon sends SIGUSR2 to restart a program.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR2"])
  process.on(signal, () => shutdown.abort());
try {
  await runService({ name: process.argv[2], signal: shutdown.signal, connect });
} catch (error) {
  console.error(error);
  process.exitCode = 1;
}
// A process manager such as pm2 keeps the process alive, even after an unhandled error.
process.exit();
