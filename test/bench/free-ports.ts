/**
 * Finds unused ports for the servers that tests and benchmarks start.
 *
 * The ports are below the ephemeral range, because the kernel could otherwise assign one to a
 * client socket before the server starts, or while it restarts. They are also below the multicast
 * ports of `ProcessFixture`. Each vitest worker has its own block, so parallel tests do not
 * compete.
 */
import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";

const FIRST_PORT = 11_000;
const BLOCK_SIZE = 1_000;
const BLOCK_COUNT = 9;

const blockStart =
  FIRST_PORT + (Number(process.env["VITEST_POOL_ID"] ?? 0) % BLOCK_COUNT) * BLOCK_SIZE;
/** The position of the next candidate. The random start separates processes that share a block. */
let nextOffset = randomInt(BLOCK_SIZE);

/**
 * Returns `n` distinct ports that are currently unused for both TCP and UDP. They are not reserved.
 *
 * @throws If the block has too few unused ports.
 */
export async function freePorts(n: number): Promise<number[]> {
  const ports: number[] = [];
  for (let attempts = 0; ports.length < n; attempts++) {
    if (attempts === BLOCK_SIZE)
      throw new Error(`fewer than ${n} of the ${BLOCK_SIZE} ports from ${blockStart} are unused`);
    const port = blockStart + (nextOffset++ % BLOCK_SIZE);
    if (await isUnused(port)) ports.push(port);
  }
  return ports;
}

async function isUnused(port: number): Promise<boolean> {
  const sockets = [
    createServer().listen(port, "127.0.0.1"),
    createSocket("udp4").bind({ port, exclusive: true }),
  ];
  const results = await Promise.allSettled(sockets.map((socket) => once(socket, "listening")));
  await Promise.all(
    sockets.map((socket) => new Promise<unknown>((done) => socket.close(() => done(null)))),
  );
  return results.every(({ status }) => status === "fulfilled");
}
