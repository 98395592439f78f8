/**
 * A program that locks a data directory as a node does, reports SIGTERM, and exits only when its
 * standard input ends. A test can thus hold `raft stop` between two nodes.
 *
 *     bun hold-lock.ts DIRECTORY
 */
import { systemClock } from "../../../src/base/os/clock.ts";
import { lockDataDirectory } from "../../../src/cli/host/node-locks.ts";

lockDataDirectory(process.argv[2]!, systemClock);
process.on("SIGTERM", () => console.log("signaled"));
process.stdin.on("end", () => process.exit()).resume();
console.log("locked");
