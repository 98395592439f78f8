/**
 * Measures how long this machine takes for the operations that every acknowledgment requires: an
 * fdatasync, an encrypted round trip between two processes, and the encryption itself.
 *
 * With three nodes on one machine, an append takes at least one fdatasync (with three concurrent
 * writers) and two round trips (client to leader, and leader to follower).
 *
 * This file also runs as a script, to provide the helper processes for these measurements.
 */
import { spawn } from "node:child_process";
import { createSecretKey } from "node:crypto";
import { createSocket } from "node:dgram";
import { closeSync, fdatasyncSync, fsyncSync, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import { releaseBuffer } from "../../src/transport/buffer-pool.ts";
import {
  MESSAGE_TYPE,
  decryptDatagram,
  readHeader,
  encryptDatagram,
} from "../../src/transport/datagram.ts";
import { RunningProcess } from "../support/e2e/running-process.ts";
import { median } from "../support/quantile.ts";

/** The cost of the basic operations on this machine, which sets a lower bound on append latency. */
export interface Floors {
  /** The median duration of an fdatasync while three processes write concurrently. */
  readonly fdatasyncOfThreeMs: number;
  /** The median duration of an encrypted round trip between two processes. */
  readonly sealedRoundTripMs: number;
  /** The CPU time to encrypt and decrypt one datagram, in microseconds. */
  readonly sealedDatagramUs: number;
  /** The lower bound on the latency of an append: one fdatasync plus two round trips. */
  readonly entryMs: number;
}

const ROUNDS = 300;
const BLOCK = Buffer.alloc(4_096, 1);
/** The size of a datagram body that carries one 100-byte entry, including all headers. */
const BODY_BYTES = 160;
const WRITERS = 3;
const WRITERS_MS = 600;
const SEAL_BURSTS = 10;
const SEALS_PER_BURST = 2_000;

/**
 * Measures all baselines, which takes about two seconds. No cluster may run at the same time. The
 * test files stay in `directory`, because deleting them would disturb the next measurement.
 */
export async function measureFloors(directory: string): Promise<Floors> {
  const fdatasyncOfThreeMs = await measureWriters(directory);
  const sealedRoundTripMs = await measureRoundTrip();
  return {
    fdatasyncOfThreeMs,
    sealedRoundTripMs,
    sealedDatagramUs: measureSeal(),
    entryMs: fdatasyncOfThreeMs + 2 * sealedRoundTripMs,
  };
}

/** Creates a file of `ITERATIONS` blocks, syncs it to disk and returns its descriptor. */
function preparedFile(path: string): number {
  const file = openSync(path, "w");
  for (let number = 0; number < ROUNDS; number++) writeSync(file, BLOCK);
  fsyncSync(file);
  return file;
}

/**
 * Repeatedly overwrites one block of a file and syncs it, for `WRITE_DURATION_MS`. Returns the
 * duration of each fdatasync.
 */
function syncSpansMs(file: number): number[] {
  const spansMs: number[] = [];
  const fromMs = performance.now();
  for (let number = 0; performance.now() - fromMs < WRITERS_MS; number++) {
    writeSync(file, BLOCK, 0, BLOCK.length, (number % ROUNDS) * BLOCK.length);
    const startedMs = performance.now();
    fdatasyncSync(file);
    spansMs.push(performance.now() - startedMs);
  }
  closeSync(file);
  return spansMs;
}

/**
 * Returns the median fdatasync time, in milliseconds, of three processes that write to separate
 * files concurrently.
 */
async function measureWriters(directory: string): Promise<number> {
  const writers = Array.from({ length: WRITERS }, (_, at) =>
    other("writer", join(directory, `floor-${at + 1}`)),
  );
  try {
    for (const writer of writers) await writer.waitForLine(/^ready$/);
    for (const writer of writers) writer.write("start\n");
    const spansMs: number[] = [];
    for (const writer of writers) {
      const [line] = await writer.waitForLine(/^\[.*\]$/);
      spansMs.push(...(JSON.parse(line) as number[]));
    }
    return median(spansMs);
  } finally {
    await Promise.all(writers.map((writer) => writer.kill()));
  }
}

async function measureRoundTrip(): Promise<number> {
  const echo = other("echo");
  const socket = createSocket("udp4");
  try {
    const port = Number((await echo.waitForLine(/^\d+$/))[0]);
    const spansMs: number[] = [];
    for (let number = 0; number < ROUNDS; number++) {
      const startedMs = performance.now();
      await new Promise<void>((resolve, reject) => {
        socket.once("error", reject);
        socket.once("message", (datagram) => {
          opened(datagram);
          resolve();
        });
        const datagram = sealed();
        socket.send(datagram, port, "127.0.0.1", () => releaseBuffer(datagram));
      });
      socket.removeAllListeners("error");
      spansMs.push(performance.now() - startedMs);
    }
    return median(spansMs);
  } finally {
    socket.close();
    await echo.kill();
  }
}

/**
 * Returns the CPU time to encrypt and decrypt one datagram, in microseconds. The buffer is reused,
 * as it is by a real socket.
 *
 * The result comes from the fastest of several bursts, because other processes and the runtime's
 * background threads can only slow a burst down. The first half of the bursts is a warm-up.
 */
export function measureSeal(): number {
  let leastUs = Infinity;
  for (let burst = -SEAL_BURSTS; burst < SEAL_BURSTS; burst++) {
    const before = process.cpuUsage();
    for (let number = 0; number < SEALS_PER_BURST; number++) {
      const datagram = sealed();
      opened(datagram);
      releaseBuffer(datagram);
    }
    const { user, system } = process.cpuUsage(before);
    if (burst >= 0) leastUs = Math.min(leastUs, user + system);
  }
  return leastUs / SEALS_PER_BURST;
}

const KEY = createSecretKey(Buffer.alloc(32, 1));
const BODY = Buffer.alloc(BODY_BYTES, 3);
let counter = 0;

function sealed(): Uint8Array {
  return encryptDatagram(
    KEY,
    { type: MESSAGE_TYPE.data, sessionIndex: 1, counter: ++counter },
    BODY,
  );
}

function opened(datagram: Uint8Array): void {
  const header = readHeader(datagram);
  if (typeof header === "string") throw new Error(`invalid datagram header: ${header}`);
  if (decryptDatagram(KEY, datagram, header) === null)
    throw new Error("the datagram could not be decrypted");
}

function other(...args: string[]): RunningProcess {
  return new RunningProcess(
    spawn(process.execPath, [import.meta.path, ...args], { stdio: "pipe" }),
  );
}

/** Runs the helper process that replies to every datagram, for the round-trip measurement. */
function echo(): void {
  const socket = createSocket("udp4");
  socket.on("message", (datagram, from) => {
    opened(datagram);
    const answer = sealed();
    socket.send(answer, from.port, from.address, () => releaseBuffer(answer));
  });
  socket.bind(0, "127.0.0.1", () => console.log(socket.address().port));
}

/**
 * Runs a helper process for the fdatasync measurement. The process prints "ready", waits for input,
 * and then prints its timings as JSON.
 */
function write(path: string): void {
  const file = preparedFile(path);
  process.stdin.once("data", () => {
    console.log(JSON.stringify(syncSpansMs(file)));
    process.stdin.destroy();
  });
  console.log("ready");
}

if (import.meta.main) {
  const [role, path = ""] = process.argv.slice(2);
  if (role === "echo") echo();
  if (role === "writer") write(path);
}
