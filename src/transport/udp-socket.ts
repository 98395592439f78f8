/** The data socket: node:dgram with the workarounds that Bun and Linux need. One of two files that
 *  open sockets.
 *
 *  - A dead process on this machine answers with an ICMP error, which fails the *next* send of this
 *    socket, to whatever peer that goes. Such a datagram is sent again from the callback.
 *  - No `reuseAddr`: with it a second socket could take this one's datagrams.
 *  - The kernel cuts a wish for a larger buffer to its own limit (net.core.rmem_max), and
 *    SO_RCVBUFFORCE, which needs root, is not offered here: so what it gave is read back. Windows
 *    come from that figure, which counts the kernel's bookkeeping too: about twice the payload of
 *    small datagrams.
 *  - An address is a literal already: asking the resolver for every datagram would cost as much as
 *    sending it, and it would leave after the turn only.
 *  - Bun hands on datagrams until none is left, and no timer runs meanwhile: no heartbeat leaves.
 *    So after a while the others wait here, as they would in the kernel, until timers have run.
 *  - A full device or no memory: nothing is sent for a moment. The engines send again. */

import { type Socket, type SocketOptions, createSocket } from "node:dgram";
import { type Address, isIpv4 } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import { systemClock } from "../os/clock.ts";
import { freeMemory, releaseBuffer } from "./buffer-pool.ts";
import type { UdpSocket } from "./types.ts";

/** Asked of the kernel in each direction. */
const REQUESTED_BUFFER_BYTES = 4 * 1_048_576;
/** A kernel that does not say is taken to have given this. */
const FALLBACK_BUFFER_BYTES = 65_536;
/** Each resend can meet one more ICMP error of one more dead peer. */
const MAX_RESENDS = 3;
const SEND_PAUSE_MS = 2;
/** So long are datagrams taken in at a stretch. */
const MAX_RECEIVE_BURST_MS = 25;
/** Whoever sent one that has waited for longer has given it up, or will soon; it holds up newer
 *  ones. */
const MAX_QUEUE_DELAY_MS = 100;
/** The clock is looked at after so many. */
const DATAGRAMS_PER_CLOCK_CHECK = 8;
/** More than the kernel holds: what had arrived before a process was starved is not lost here. */
const MAX_QUEUED_BYTES = 4 * REQUESTED_BUFFER_BYTES;
/** What the smallest one that waits takes of memory. */
const DATAGRAM_OVERHEAD_BYTES = 512;
/** Errors of an earlier datagram to somebody else. */
const DEFERRED_ICMP_ERRORS = new Set([
  "ECONNREFUSED",
  "ECONNRESET",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "EHOSTDOWN",
]);
const BUFFER_FULL_ERRORS = new Set(["EAGAIN", "EWOULDBLOCK", "ENOBUFS", "ENOMEM"]);

export interface UdpSocketOptions {
  /** IPv4 literal of an interface of this machine, or 0.0.0.0. */
  readonly host: string;
  /** 0: a free one. */
  readonly port: number;
  /** Called once for each datagram; the bytes are lent for the call. */
  readonly onDatagram: (datagram: Uint8Array, from: Address) => void;
}

export type OpenUdpResult =
  | { readonly ok: true; readonly socket: UdpSocket }
  /** code: EADDRINUSE, EADDRNOTAVAIL, EACCES or another of the system's. */
  | { readonly ok: false; readonly code: string; readonly reason: string };

/** Opens the socket, or says why not: a port in use is a value, not an exception. */
export function openUdpSocket(options: UdpSocketOptions): Promise<OpenUdpResult> {
  const { host, port, onDatagram } = options;
  let queueDrops = 0;
  const socket = createUdpSocket(onDatagram, false, () => (queueDrops += 1));
  return new Promise((resolve) => {
    let opened = false;
    socket.on("error", (error) => {
      // What fails later is lost, as on any network.
      if (opened) return;
      const code = socketErrorCode(error);
      resolve({ ok: false, code, reason: `cannot listen on ${host}:${port}: ${code}` });
      socket.close();
    });
    socket.bind({ address: host, port, exclusive: true }, () => {
      opened = true;
      resolve({ ok: true, socket: new DgramSocket(socket, () => queueDrops) });
    });
  });
}

interface QueuedDatagram {
  readonly datagram: Uint8Array;
  readonly from: Address;
  readonly queuedAtMs: MonotonicMs;
}

/** An IPv4 socket, not bound yet; the bytes are lent for the call. `shared`: others may have its
 *  port too. `onDrop` is called for each datagram that is dropped from the queue. */
export function createUdpSocket(
  onDatagram: (datagram: Uint8Array, from: Address) => void,
  shared = false,
  onDrop: () => void = () => {},
): Socket {
  const socket = createSocket({ type: "udp4", reuseAddr: shared, lookup: lookupLiteralOnly });
  /** What came after the time of this round was over, in order. */
  const queue: QueuedDatagram[] = [];
  let queuedBytes = 0;
  let isBurstExhausted = false;
  let delivered = 0;
  let burstStartMs: MonotonicMs = 0;
  const deliver = (datagram: Uint8Array, from: Address): void => {
    onDatagram(datagram, from);
    freeMemory(datagram);
    delivered += 1;
    if (delivered % DATAGRAMS_PER_CLOCK_CHECK !== 0) return;
    const nowMs = systemClock.monotonicMs();
    if (delivered > DATAGRAMS_PER_CLOCK_CHECK)
      isBurstExhausted = nowMs - burstStartMs >= MAX_RECEIVE_BURST_MS;
    else {
      burstStartMs = nowMs;
      systemClock.defer(startNextBurst);
    }
  };
  const drop = (datagram: Uint8Array): void => {
    onDrop();
    freeMemory(datagram);
  };
  const startNextBurst = (): void => {
    delivered = 0;
    isBurstExhausted = false;
    const tooOldMs = systemClock.monotonicMs() - MAX_QUEUE_DELAY_MS;
    let next = 0;
    for (const queued of queue) {
      if (isBurstExhausted) break;
      next += 1;
      queuedBytes -= queued.datagram.length + DATAGRAM_OVERHEAD_BYTES;
      if (queued.queuedAtMs > tooOldMs) deliver(queued.datagram, queued.from);
      else drop(queued.datagram);
    }
    queue.splice(0, next);
  };
  socket.on("message", (datagram, { address, port }) => {
    const from = { host: address, port };
    if (!isBurstExhausted) return deliver(datagram, from);
    if (queuedBytes >= MAX_QUEUED_BYTES) return drop(datagram);
    queuedBytes += datagram.length + DATAGRAM_OVERHEAD_BYTES;
    queue.push({ datagram, from, queuedAtMs: systemClock.monotonicMs() });
  });
  socket.on("close", () => queue.splice(0));
  return socket;
}

const lookupLiteralOnly: NonNullable<SocketOptions["lookup"]> = (host, _options, done) => {
  if (isIpv4(host)) done(null, host, 4);
  else done(Object.assign(new Error(`not an IPv4 address: ${host}`), { code: "ENOTFOUND" }), "", 4);
};

class DgramSocket implements UdpSocket {
  readonly address: Address;
  readonly receiveBufferBytes: number;
  readonly queueDrops: () => number;
  readonly #socket: Socket;
  #paused = false;
  #closed = false;

  constructor(socket: Socket, queueDrops: () => number) {
    this.queueDrops = queueDrops;
    const bound = socket.address();
    this.address = { host: bound.address, port: bound.port };
    this.#socket = socket;
    this.receiveBufferBytes = requestBufferSizes(socket);
  }

  send(datagram: Uint8Array, to: Address): void {
    if (this.#closed || this.#paused) return releaseBuffer(datagram);
    sendDatagram(this.#socket, datagram, to, (code) => {
      releaseBuffer(datagram);
      if (code !== null && BUFFER_FULL_ERRORS.has(code)) this.#pause();
    });
  }

  close(): Promise<void> {
    if (this.#closed) return Promise.resolve();
    this.#closed = true;
    return new Promise((resolve) => this.#socket.close(() => resolve()));
  }

  #pause(): void {
    if (this.#paused) return;
    this.#paused = true;
    systemClock.after(SEND_PAUSE_MS, () => {
      this.#paused = false;
    });
  }
}

/** Never throws. `done`: null when the kernel took it, else the system's code. */
export function sendDatagram(
  socket: Socket,
  datagram: Uint8Array,
  to: Address,
  done: (code: string | null) => void,
  resends = MAX_RESENDS,
): void {
  try {
    socket.send(datagram, to.port, to.host, (error) => {
      if (error === null || error === undefined) done(null);
      else if (resends === 0 || !DEFERRED_ICMP_ERRORS.has(socketErrorCode(error)))
        done(socketErrorCode(error));
      else sendDatagram(socket, datagram, to, done, resends - 1);
    });
  } catch (error) {
    done(socketErrorCode(error));
  }
}

/** Returns the receive buffer that the kernel really gave, bytes. */
function requestBufferSizes(socket: Socket): number {
  try {
    socket.setRecvBufferSize(REQUESTED_BUFFER_BYTES);
    socket.setSendBufferSize(REQUESTED_BUFFER_BYTES);
  } catch {
    // A refusal leaves the stock sizes, which are read back below.
  }
  try {
    return socket.getRecvBufferSize();
  } catch {
    return FALLBACK_BUFFER_BYTES;
  }
}

export function socketErrorCode(error: unknown): string {
  const code =
    typeof error === "object" && error !== null && "code" in error ? error.code : undefined;
  return typeof code === "string" ? code : "EUNKNOWN";
}
