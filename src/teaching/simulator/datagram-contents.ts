/**
 * Names the messages in a datagram, so that `raft simulate --trace` can show what the network
 * dropped. Datagrams are encrypted, so their contents are recorded when they are sent.
 */

import { type Address, formatAddress } from "../../base/hosts.ts";
import { isDiscoveryDatagram } from "../../network/discovery/beacon.ts";
import type { WireFrame } from "../../formats/frames.ts";
import { toTracedMessage } from "../../formats/traced-message.ts";
import type { TracedMessage } from "../../formats/trace/events.ts";
import { isStartOfAppend, decodeBody } from "../../network/transport/codec.ts";

/** The names of the frames that are not part of the Raft algorithm. */
const FRAME_NAMES: Readonly<Record<Exclude<WireFrame["type"], "raft" | "chunk">, string>> = {
  request: "client request",
  response: "response to a client request",
  peerInfo: "peer information (not a Raft message)",
  peerInfoAck: "acknowledgment of peer information (not a Raft message)",
  chunkAck: "acknowledgment of fragments (not a Raft message)",
  logChecksum: "log checksum (not a Raft message)",
  membershipNotice: "membership notice (not a Raft message)",
  repairRequest: "log repair request (not a Raft message)",
  repairResponse: "log repair data (not a Raft message)",
  shutdown: "disconnect notice (not a Raft message)",
  resourceReport: "clock and disk space report (not a Raft message)",
  trimNotice: "notice of the first retained index (not a Raft message)",
  addressHints: "addresses of other nodes (not a Raft message)",
};

/** A Raft message, or the name of anything else that a datagram contains. */
export type Contents = TracedMessage | string;

/** Remembers the messages in each datagram that is in flight. */
export class DatagramContents {
  readonly #messages = new WeakMap<Uint8Array, readonly Contents[]>();
  /** The fragmented messages that are AppendEntries, by sender, receiver and stream number. */
  readonly #appendStreams = new Set<string>();

  /** Records a datagram that is being sent. Only DATA datagrams have a `plaintext`. */
  record(from: Address, to: Address, datagram: Uint8Array, plaintext?: Uint8Array): void {
    const body = plaintext === undefined ? null : decodeBody(plaintext);
    // Buffers are reused, so an earlier record must not survive.
    if (body === null || typeof body === "string") return void this.#messages.delete(datagram);
    const link = `${formatAddress(from)}>${formatAddress(to)}`;
    const messages = body.frames.map((frame) => this.#describeFrame(frame, link));
    this.#messages.set(
      datagram,
      messages.length > 0 ? messages : ["keep-alive (not a Raft message)"],
    );
  }

  /** Returns the messages in a datagram that has just been sent. */
  describe(datagram: Uint8Array): readonly Contents[] {
    if (isDiscoveryDatagram(datagram)) return ["discovery (not a Raft message)"];
    return this.#messages.get(datagram) ?? ["connection handshake (not a Raft message)"];
  }

  #describeFrame(frame: WireFrame, link: string): Contents {
    if (frame.type === "raft") return toTracedMessage(frame.message, frame.bytes);
    if (frame.type !== "chunk") return FRAME_NAMES[frame.type];
    const stream = `${link} ${frame.stream}`;
    if (frame.index === 0) {
      if (isStartOfAppend(frame.bytes)) this.#appendStreams.add(stream);
      else this.#appendStreams.delete(stream);
    }
    const name = this.#appendStreams.has(stream) ? "AppendEntries" : "large message";
    return `${name} (fragment ${frame.index + 1} of ${Math.ceil(frame.totalBytes / frame.chunkBytes)})`;
  }
}
