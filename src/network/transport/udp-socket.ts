/**
 * Wraps `node:dgram` with the workarounds that Bun and Linux need.
 *
 * - Sending to a closed local port causes an ICMP error, which fails the socket's *next* send,
 *   whatever its destination. We send that datagram again.
 * - The data socket does not set `reuseAddr`, because a second socket could then receive its
 *   datagrams.
 * - The kernel silently limits the buffer size to `net.core.rmem_max`, so we read back the size
 *   that it granted. That size includes the kernel's overhead, and is about twice the payload for
 *   small datagrams.
 * - Addresses are always literals, so we bypass the resolver. A lookup would cost as much as
 *   the send, and would delay the datagram until after the current event loop iteration.
 * - Bun delivers up to 256 datagrams before it runs timers, so a flood of large datagrams would
 *   delay heartbeats. After a time limit, we queue further datagrams until the timers have run.
 * - If the kernel has no buffer space, we drop outgoing datagrams briefly. The layers above
 *   retransmit.
 * - A batch of datagrams takes one system call where Linux can split it (UDP segmentation offload).
 *   Some drivers and routes reject that. The batch is then lost, and we decline batches for a
 *   while.
 * - Each family has its own socket. Whether an IPv6 socket also carries IPv4 would depend on the
 *   runtime and on `net.ipv6.bindv6only`, and would give each IPv4 address a second spelling.
 */

import { type Socket, type SocketOptions, createSocket } from "node:dgram";
import {
  type Address,
  familyOf,
  formatAddress,
  type IpFamily,
  isIpv4,
  isLinkLocal,
} from "../../base/hosts.ts";
import type { MonotonicMs } from "../../base/types.ts";
import { systemClock } from "../../base/os/clock.ts";
import { setSegmentSize } from "../../base/os/udp-offload.ts";
import { freeMemory, releaseBuffer } from "./buffer-pool.ts";
import type { DatagramBatch, UdpSocket } from "./types.ts";

/** The size that we request for both the send buffer and the receive buffer of the socket. */
const REQUESTED_BUFFER_BYTES = 4 * 1_048_576;
/** The receive buffer size that we assume if the kernel does not report it. */
const FALLBACK_BUFFER_BYTES = 65_536;
/**
 * The maximum number of times to resend a datagram after an ICMP error. Each resend can fail on the
 * pending error of another dead peer.
 */
const MAX_RESENDS = 3;
/** The time for which outgoing datagrams are dropped after the kernel reports a full buffer. */
const SEND_PAUSE_MS = 2;
/**
 * The time for which datagrams are sent one by one after the kernel has refused to split a batch of
 * them (UDP segmentation offload). Batches are then tried again, because the cause may have been
 * the route to a single client.
 */
const OFFLOAD_PAUSE_MS = 60_000;
/** The longest time for which we process received datagrams without letting timers run. */
const MAX_RECEIVE_BURST_MS = 25;
/**
 * The longest time that a received datagram may wait in the queue. An older datagram is dropped,
 * because its sender has probably timed out and it would delay newer datagrams.
 */
const MAX_QUEUE_DELAY_MS = 100;
/** The number of received datagrams between two readings of the clock. */
const DATAGRAMS_PER_CLOCK_CHECK = 8;
/**
 * The size limit of the queue of received datagrams. It exceeds the kernel's buffer, so that the
 * datagrams that accumulated while the process was stalled all fit.
 */
const MAX_QUEUED_BYTES = 4 * REQUESTED_BUFFER_BYTES;
/** The memory that a queued datagram uses in addition to its own bytes. */
const DATAGRAM_OVERHEAD_BYTES = 512;
/** The send errors that were caused by an earlier datagram, possibly to a different address. */
const DEFERRED_ICMP_ERRORS = new Set([
  "ECONNREFUSED",
  "ECONNRESET",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "EHOSTDOWN",
]);
const BUFFER_FULL_ERRORS = new Set(["EAGAIN", "EWOULDBLOCK", "ENOBUFS", "ENOMEM"]);
/** The errors by which Linux says that it cannot split a batch on this route. */
const OFFLOAD_ERRORS = new Set(["EIO", "EINVAL", "EMSGSIZE"]);

/** The address and the receive callback of a socket. */
export interface UdpSocketOptions {
  /** The IP address of a local interface, or 0.0.0.0 or :: for all interfaces of that family. */
  readonly host: string;
  /**
   * An address in the other family, at which the socket also sends and receives. It is left out if
   * this machine cannot provide it, as with IPv6 switched off.
   */
  readonly secondHost?: string | undefined;
  /** The UDP port, or 0 to let the kernel choose a free port. */
  readonly port: number;
  /** Called for each received datagram. The bytes are valid only during the call. */
  readonly onDatagram: (datagram: Uint8Array, from: Address) => void;
}

/** The result of {@link openUdpSocket}: the socket, or the reason why it could not be bound. */
export type OpenUdpResult =
  | { readonly ok: true; readonly socket: UdpSocket }
  /** A failure. `code` is the system's error code, such as EADDRINUSE, EADDRNOTAVAIL or EACCES. */
  | { readonly ok: false; readonly code: string; readonly reason: string };

/**
 * Opens and binds a UDP socket. If binding fails, for example because the port is in use, the
 * failure is returned rather than thrown.
 */
export async function openUdpSocket(options: UdpSocketOptions): Promise<OpenUdpResult> {
  const { host, secondHost } = options;
  const first = await openInOneFamily(options);
  if (!first.ok || secondHost === undefined) return first;
  const { port } = first.socket.address;
  // The replies to a client go to the source of its requests, so its two ports need not be equal.
  const isClient = options.port === 0 && familyOf(host) === "IPv4";
  const second = await openInOneFamily({ ...options, host: secondHost, port: isClient ? 0 : port });
  if (second.ok) return { ok: true, socket: combine(first.socket, second.socket) };
  if (second.code !== "EADDRINUSE") return first;
  await first.socket.close();
  return second;
}

/** Joins the sockets of the two families into one, which has the address of the first. */
function combine(first: UdpSocket, second: UdpSocket): UdpSocket {
  const firstFamily = familyOf(first.address.host);
  const socketFor = ({ host }: Address) => (familyOf(host) === firstFamily ? first : second);
  return {
    address: first.address,
    receiveBufferBytes: first.receiveBufferBytes,
    queueDrops: () => (first.queueDrops?.() ?? 0) + (second.queueDrops?.() ?? 0),
    send: (datagram, to) => socketFor(to).send(datagram, to),
    sendBatch: (batch, to) => socketFor(to).sendBatch?.(batch, to) ?? false,
    close: async () => void (await Promise.all([first.close(), second.close()])),
  };
}

function openInOneFamily({ host, port, onDatagram }: UdpSocketOptions): Promise<OpenUdpResult> {
  let queueDrops = 0;
  const socket = createUdpSocket(familyOf(host), onDatagram, false, () => (queueDrops += 1));
  return new Promise((resolve) => {
    let opened = false;
    socket.on("error", (error) => {
      // Ignore errors after binding. They only mean that a datagram was lost, which the protocol
      // tolerates.
      if (opened) return;
      const code = socketErrorCode(error);
      resolve({
        ok: false,
        code,
        reason: `cannot listen on ${formatAddress({ host, port })}: ${code}`,
      });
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

/**
 * Creates an unbound socket that lets timers run even during a flood of datagrams.
 *
 * @param onDatagram - Receives each datagram. The bytes are valid only during the call.
 * @param shared - Whether other sockets may bind the same port.
 * @param onDrop - Called for each received datagram that is dropped because of overload.
 */
export function createUdpSocket(
  family: IpFamily,
  onDatagram: (datagram: Uint8Array, from: Address) => void,
  shared = false,
  onDrop: () => void = () => {},
): Socket {
  const isIpv6 = family === "IPv6";
  const socket = createSocket({
    type: isIpv6 ? "udp6" : "udp4",
    ipv6Only: isIpv6,
    reuseAddr: shared,
    lookup: lookupLiteralOnly,
  });
  /** The datagrams that arrived after the current burst reached its time limit, oldest first. */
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
    // No message or file can hold such a source, and one like ::ffff:127.0.0.1 is forged.
    if (isIpv6 && (isLinkLocal(address) || address.includes("."))) return freeMemory(datagram);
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
  if (familyOf(host) === "IPv6") done(null, host, 6);
  else if (isIpv4(host)) done(null, host, 4);
  else done(Object.assign(new Error(`not an IP address: ${host}`), { code: "ENOTFOUND" }), "", 4);
};

class DgramSocket implements UdpSocket {
  readonly address: Address;
  readonly receiveBufferBytes: number;
  readonly queueDrops: () => number;
  readonly #socket: Socket;
  /** The size into which the kernel currently splits each send, or 0 if it does not. */
  #segmentBytes = 0;
  #offloadPausedUntilMs: MonotonicMs = -Infinity;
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
    if (!this.#trySend(datagram, 0, to)) releaseBuffer(datagram);
  }

  readonly sendBatch = ({ bytes, datagramBytes }: DatagramBatch, to: Address): boolean =>
    systemClock.monotonicMs() >= this.#offloadPausedUntilMs &&
    this.#trySend(bytes, datagramBytes, to);

  close(): Promise<void> {
    if (this.#closed) return Promise.resolve();
    this.#closed = true;
    return new Promise((resolve) => this.#socket.close(() => resolve()));
  }

  /**
   * Passes bytes to the kernel and releases their buffer. Returns false if it did neither.
   *
   * @param segmentBytes - The size of the datagrams in a batch, or 0 for a single datagram.
   */
  #trySend(bytes: Uint8Array, segmentBytes: number, to: Address, resends = MAX_RESENDS): boolean {
    if (this.#closed || this.#paused) return false;
    // If the size cannot be changed, we can still send a single datagram that is too small to be
    // split.
    if (
      !this.#trySetSegmentSize(segmentBytes) &&
      (segmentBytes > 0 || bytes.length > this.#segmentBytes)
    )
      return false;
    sendOnce(this.#socket, bytes, to, (code) => {
      if (shouldResend(code, resends) && this.#trySend(bytes, segmentBytes, to, resends - 1))
        return;
      releaseBuffer(bytes);
      if (code === null) return;
      if (BUFFER_FULL_ERRORS.has(code)) this.#pause();
      if (segmentBytes > 0 && OFFLOAD_ERRORS.has(code))
        this.#offloadPausedUntilMs = systemClock.monotonicMs() + OFFLOAD_PAUSE_MS;
    });
    return true;
  }

  #trySetSegmentSize(bytes: number): boolean {
    if (bytes === this.#segmentBytes) return true;
    // Do not change the size into which the kernel splits batches while the runtime has queued
    // sends, because those were built for the current size.
    if (this.#socket.getSendQueueCount?.() !== 0 || !setSegmentSize(this.#socket, bytes))
      return false;
    this.#segmentBytes = bytes;
    return true;
  }

  #pause(): void {
    if (this.#paused) return;
    this.#paused = true;
    systemClock.after(SEND_PAUSE_MS, () => {
      this.#paused = false;
    });
  }
}

/**
 * Sends a datagram, and resends it if the send fails because of an earlier ICMP error. Never
 * throws.
 *
 * @param done - Receives null if the kernel accepted the datagram, or else the system's error code.
 */
export function sendDatagram(
  socket: Socket,
  datagram: Uint8Array,
  to: Address,
  done: (code: string | null) => void,
  resends = MAX_RESENDS,
): void {
  sendOnce(socket, datagram, to, (code) => {
    if (shouldResend(code, resends)) sendDatagram(socket, datagram, to, done, resends - 1);
    else done(code);
  });
}

function shouldResend(code: string | null, resendsLeft: number): boolean {
  return code !== null && resendsLeft > 0 && DEFERRED_ICMP_ERRORS.has(code);
}

function sendOnce(
  socket: Socket,
  bytes: Uint8Array,
  to: Address,
  done: (code: string | null) => void,
): void {
  try {
    socket.send(bytes, to.port, to.host, (error) =>
      done(error === null || error === undefined ? null : socketErrorCode(error)),
    );
  } catch (error) {
    done(socketErrorCode(error));
  }
}

/** Requests large socket buffers, and returns the receive buffer size that the kernel granted. */
function requestBufferSizes(socket: Socket): number {
  try {
    socket.setRecvBufferSize(REQUESTED_BUFFER_BYTES);
    socket.setSendBufferSize(REQUESTED_BUFFER_BYTES);
  } catch {
    // If the kernel rejects the request, the socket keeps its default buffer sizes.
  }
  try {
    return socket.getRecvBufferSize();
  } catch {
    return FALLBACK_BUFFER_BYTES;
  }
}

/** Returns the system's code for a socket error, or "EUNKNOWN" if the error has no code. */
export function socketErrorCode(error: unknown): string {
  const code =
    typeof error === "object" && error !== null && "code" in error ? error.code : undefined;
  return typeof code === "string" ? code : "EUNKNOWN";
}
