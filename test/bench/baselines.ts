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
export interface Baselines {
  /** The median duration of an fdatasync while three processes write concurrently. */
  readonly fdatasyncMs: number;
  /** The median duration of an encrypted round trip between two processes. */
  readonly roundTripMs: number;
  /** The CPU time to encrypt and decrypt one datagram, in microseconds. */
  readonly encryptionUs: number;
  /** The lower bound on the latency of an append: one fdatasync plus two round trips. */
  readonly minAppendMs: number;
}

const ITERATIONS = 300;
const BLOCK = Buffer.alloc(4_096, 1);
/** The size of a datagram body that carries one 100-byte entry, including all headers. */
const BODY_BYTES = 160;
const WRITERS = 3;
const WRITE_DURATION_MS = 600;
const ENCRYPTION_BURSTS = 10;
const DATAGRAMS_PER_BURST = 2_000;

/**
 * Measures all baselines, which takes about two seconds. No cluster may run at the same time. The
 * test files stay in `directory`, because deleting them would disturb the next measurement.
 */
export async function measureBaselines(directory: string): Promise<Baselines> {
  const fdatasyncMs = await measureFdatasync(directory);
  const roundTripMs = await measureRoundTrip();
  return {
    fdatasyncMs,
    roundTripMs,
    encryptionUs: measureEncryption(),
    minAppendMs: fdatasyncMs + 2 * roundTripMs,
  };
}

/** Creates a file of `ITERATIONS` blocks, syncs it to disk and returns its descriptor. */
function preallocateFile(path: string): number {
  const file = openSync(path, "w");
  for (let i = 0; i < ITERATIONS; i++) writeSync(file, BLOCK);
  fsyncSync(file);
  return file;
}

/**
 * Repeatedly overwrites one block of a file and syncs it, for `WRITE_DURATION_MS`. Returns the
 * duration of each fdatasync.
 */
function timeSyncs(file: number): number[] {
  const durationsMs: number[] = [];
  const fromMs = performance.now();
  for (let i = 0; performance.now() - fromMs < WRITE_DURATION_MS; i++) {
    writeSync(file, BLOCK, 0, BLOCK.length, (i % ITERATIONS) * BLOCK.length);
    const startedMs = performance.now();
    fdatasyncSync(file);
    durationsMs.push(performance.now() - startedMs);
  }
  closeSync(file);
  return durationsMs;
}

/**
 * Returns the median fdatasync time, in milliseconds, of three processes that write to separate
 * files concurrently.
 */
async function measureFdatasync(directory: string): Promise<number> {
  const writers = Array.from({ length: WRITERS }, (_, i) =>
    spawnHelper("writer", join(directory, `floor-${i + 1}`)),
  );
  try {
    for (const writer of writers) await writer.waitForLine(/^ready$/);
    for (const writer of writers) writer.write("start\n");
    const durationsMs: number[] = [];
    for (const writer of writers) {
      const [line] = await writer.waitForLine(/^\[.*\]$/);
      durationsMs.push(...(JSON.parse(line) as number[]));
    }
    return median(durationsMs);
  } finally {
    await Promise.all(writers.map((writer) => writer.kill()));
  }
}

async function measureRoundTrip(): Promise<number> {
  const echo = spawnHelper("echo");
  const socket = createSocket("udp4");
  try {
    const port = Number((await echo.waitForLine(/^\d+$/))[0]);
    const durationsMs: number[] = [];
    for (let i = 0; i < ITERATIONS; i++) {
      const startedMs = performance.now();
      await new Promise<void>((resolve, reject) => {
        socket.once("error", reject);
        socket.once("message", (datagram) => {
          decrypt(datagram);
          resolve();
        });
        const datagram = encrypt();
        socket.send(datagram, port, "127.0.0.1", () => releaseBuffer(datagram));
      });
      socket.removeAllListeners("error");
      durationsMs.push(performance.now() - startedMs);
    }
    return median(durationsMs);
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
export function measureEncryption(): number {
  let minUs = Infinity;
  for (let burst = -ENCRYPTION_BURSTS; burst < ENCRYPTION_BURSTS; burst++) {
    const before = process.cpuUsage();
    for (let i = 0; i < DATAGRAMS_PER_BURST; i++) {
      const datagram = encrypt();
      decrypt(datagram);
      releaseBuffer(datagram);
    }
    const { user, system } = process.cpuUsage(before);
    if (burst >= 0) minUs = Math.min(minUs, user + system);
  }
  return minUs / DATAGRAMS_PER_BURST;
}

const KEY = createSecretKey(Buffer.alloc(32, 1));
const BODY = Buffer.alloc(BODY_BYTES, 3);
let counter = 0;

function encrypt(): Uint8Array {
  return encryptDatagram(
    KEY,
    { type: MESSAGE_TYPE.data, sessionIndex: 1, counter: ++counter },
    BODY,
  );
}

function decrypt(datagram: Uint8Array): void {
  const header = readHeader(datagram);
  if (typeof header === "string") throw new Error(`invalid datagram header: ${header}`);
  if (decryptDatagram(KEY, datagram, header) === null)
    throw new Error("the datagram could not be decrypted");
}

function spawnHelper(...args: string[]): RunningProcess {
  return new RunningProcess(
    spawn(process.execPath, [import.meta.path, ...args], { stdio: "pipe" }),
  );
}

/** Runs the helper process that replies to every datagram, for the round-trip measurement. */
function echo(): void {
  const socket = createSocket("udp4");
  socket.on("message", (datagram, from) => {
    decrypt(datagram);
    const reply = encrypt();
    socket.send(reply, from.port, from.address, () => releaseBuffer(reply));
  });
  socket.bind(0, "127.0.0.1", () => console.log(socket.address().port));
}

/**
 * Runs a helper process for the fdatasync measurement. The process prints "ready", waits for input,
 * and then prints its timings as JSON.
 */
function runWriter(path: string): void {
  const file = preallocateFile(path);
  process.stdin.once("data", () => {
    console.log(JSON.stringify(timeSyncs(file)));
    process.stdin.destroy();
  });
  console.log("ready");
}

if (import.meta.main) {
  const [role, path = ""] = process.argv.slice(2);
  if (role === "echo") echo();
  if (role === "writer") runWriter(path);
}
