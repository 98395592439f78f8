/** What the machine itself needs for the things that an acknowledgement cannot do without:
 *  fdatasync into a file that is there already, beside two other writers; a sealed round trip over
 *  loopback between two processes; and sealing and opening one datagram.
 *
 *  The floor of one entry with three nodes on one machine is one fdatasync with three writers at
 *  once and two sealed round trips: client to leader, leader to follower. */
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

export interface Floors {
  /** Medians, milliseconds. */
  readonly fdatasyncOfThreeMs: number;
  readonly sealedRoundTripMs: number;
  /** CPU of sealing one datagram and opening it, microseconds. */
  readonly sealedDatagramUs: number;
  /** fdatasyncOfThreeMs and two sealed round trips. */
  readonly entryMs: number;
}

const ROUNDS = 300;
const BLOCK = Buffer.alloc(4_096, 1);
/** A record of an entry of 100 bytes and what surrounds it on the wire. */
const BODY_BYTES = 160;
const WRITERS = 3;
const WRITERS_MS = 600;
const SEAL_BURSTS = 10;
const SEALS_PER_BURST = 2_000;

/** Measured while nothing else of ours runs, some 2 s long. The files stay in `directory`: removing
 *  them would disturb what is measured next. */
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

/** A file of ROUNDS blocks that is on the disk. */
function preparedFile(path: string): number {
  const file = openSync(path, "w");
  for (let number = 0; number < ROUNDS; number++) writeSync(file, BLOCK);
  fsyncSync(file);
  return file;
}

/** How long each fdatasync took, after a block was written in the midst of the file: as many
 *  as begin within WRITERS_MS. */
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

/** Three processes, each with a file of its own, for the same time, once all are there. */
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

/** CPU of sealing one datagram and opening it, microseconds; the buffer is used again, as a socket
 *  does. Processor time and the least of several bursts: what else runs on the machine, and the
 *  runtime's own threads, add to a burst and never take away. The first ones warm up. */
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
  if (typeof header === "string") throw new Error(`not a sealed datagram: ${header}`);
  if (decryptDatagram(KEY, datagram, header) === null) throw new Error("the seal does not hold");
}

function other(...args: string[]): RunningProcess {
  return new RunningProcess(
    spawn(process.execPath, [import.meta.path, ...args], { stdio: "pipe" }),
  );
}

/** The other end of a round trip, in a process of its own. */
function echo(): void {
  const socket = createSocket("udp4");
  socket.on("message", (datagram, from) => {
    opened(datagram);
    const answer = sealed();
    socket.send(answer, from.port, from.address, () => releaseBuffer(answer));
  });
  socket.bind(0, "127.0.0.1", () => console.log(socket.address().port));
}

/** Says when it is ready, and measures when it is told to start. */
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
