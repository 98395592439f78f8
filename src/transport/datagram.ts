/** The five datagrams of WIRE.md as bytes, and the window that opens each only once. */

import { createCipheriv, createDecipheriv, type KeyObject, timingSafeEqual } from "node:crypto";
import { freeMemory, takeWireMemory } from "./buffer-pool.ts";
import { numberIn } from "./bytes.ts";
import { MAC_BYTES, macOf } from "./crypto.ts";

/** What this executable speaks; the header's third byte. It changes with the layout of any frame,
 *  hello or request: what speaks another one is dropped, and counted, before it could be
 *  misread. */
export const WIRE_VERSION = 3;
export const HEADER_BYTES = 16;
export const TAG_BYTES = 16;
/** ASK and COOKIE: nobody gets more than was sent in his name. */
const ASK_BYTES = 72;
/** What ASK and COOKIE have behind magic, version, kind and connection. */
const CONTENT_AT = 8;
/** OPEN has the opener's connection and public key behind its header, then a MAC. */
const OPENING_MAC_AT = HEADER_BYTES + 4 + 32;
const OPEN_BODY_AT = OPENING_MAC_AT + MAC_BYTES;
const MAGIC_0 = 0x72;
const MAGIC_1 = 0x46;
const CIPHER = "aes-256-gcm";

export const kinds = { ask: 1, cookie: 2, open: 3, accept: 4, data: 5 } as const;

export interface Header {
  readonly kind: number;
  /** The receiver's; of an ASK the sender's. */
  readonly connection: number;
  /** Of all sealed datagrams of a process; up to 2^53. */
  readonly counter: number;
}

/** What the opener says in clear, and what proves that it may. */
export interface Opening {
  readonly said: Uint8Array;
  readonly cookie: Uint8Array;
  readonly roleKey: Uint8Array;
}

/** `inUse`: the other side's number of the connection that leads there and may stay; 0: none. */
export function writeAsk(key: Uint8Array, connection: number, inUse: number): Uint8Array {
  const content = Buffer.alloc(4);
  writeNumber(content, 0, inUse);
  return writeShort(key, kinds.ask, connection, [content]);
}

/** The connection that an ASK names. */
export function readAsk(datagram: Uint8Array): number {
  return numberIn(datagram, CONTENT_AT);
}

/** An ASK or a COOKIE. */
export function writeShort(
  key: Uint8Array,
  kind: number,
  connection: number,
  content: readonly Uint8Array[],
): Uint8Array {
  const datagram = takeWireMemory(ASK_BYTES).fill(0);
  writeStart(datagram, kind, connection);
  datagram.set(Buffer.concat(content), CONTENT_AT);
  datagram.set(macOf(key, datagram.subarray(0, -MAC_BYTES)), ASK_BYTES - MAC_BYTES);
  return datagram;
}

export function isShortSealed(key: Uint8Array, datagram: Uint8Array): boolean {
  return timingSafeEqual(
    macOf(key, datagram.subarray(0, -MAC_BYTES)),
    datagram.subarray(-MAC_BYTES),
  );
}

/** The offered public key, and a copy of the cookie: that is kept longer than a datagram is
 *  lent. */
export function readCookie(datagram: Uint8Array): readonly [Uint8Array, Uint8Array] {
  return [datagram.subarray(8, 40), new Uint8Array(datagram.subarray(40, 56))];
}

/** The opener's connection and public key, as they stand in an OPEN. */
export function writeOpening(connection: number, publicKey: Uint8Array): Uint8Array {
  const said = Buffer.alloc(OPENING_MAC_AT - HEADER_BYTES);
  writeNumber(said, 0, connection);
  said.set(publicKey, 4);
  return said;
}

export function readOpening(datagram: Uint8Array): Uint8Array {
  return datagram.subarray(HEADER_BYTES, OPENING_MAC_AT);
}

export function isOpeningSealed(
  roleKey: Uint8Array,
  cookie: Uint8Array,
  datagram: Uint8Array,
): boolean {
  const mac = macOf(roleKey, cookie, datagram.subarray(0, OPENING_MAC_AT));
  return timingSafeEqual(mac, openingMac(datagram));
}

export function openingMac(datagram: Uint8Array): Uint8Array {
  return datagram.subarray(OPENING_MAC_AT, OPEN_BODY_AT);
}

/** Makes the datagram in a buffer that nobody else has: the socket owns it until it is sent, and
 *  gives it back then. */
export function sealDatagram(
  key: KeyObject,
  header: Header,
  body: Uint8Array,
  opening: Opening | null = null,
): Uint8Array {
  const bodyAt = bodyStart(header.kind);
  const datagram = takeWireMemory(bodyAt + body.length + TAG_BYTES);
  writeStart(datagram, header.kind, header.connection);
  writeNumber(datagram, 8, Math.floor(header.counter / 2 ** 32));
  writeNumber(datagram, 12, header.counter);
  if (opening !== null) {
    datagram.set(opening.said, HEADER_BYTES);
    datagram.set(
      macOf(opening.roleKey, opening.cookie, datagram.subarray(0, OPENING_MAC_AT)),
      OPENING_MAC_AT,
    );
  }
  const cipher = createCipheriv(CIPHER, key, nonceOf(datagram));
  cipher.setAAD(datagram.subarray(0, bodyAt));
  const sealed = cipher.update(body);
  datagram.set(sealed, bodyAt);
  freeMemory(sealed);
  cipher.final();
  datagram.set(cipher.getAuthTag(), bodyAt + body.length);
  return datagram;
}

/** The cheap checks, before any crypto: a header, or the reason to drop the datagram. */
export function readHeader(datagram: Uint8Array): Header | string {
  if (datagram.length < HEADER_BYTES + TAG_BYTES) return "short";
  if (datagram[0] !== MAGIC_0 || datagram[1] !== MAGIC_1) return "not raft";
  if (datagram[2] !== WIRE_VERSION) return "version";
  const kind = datagram[3]!;
  if (kind < kinds.ask || kind > kinds.data) return "kind";
  const connection = numberIn(datagram, 4);
  if (kind === kinds.ask || kind === kinds.cookie)
    return datagram.length === ASK_BYTES ? { kind, connection, counter: 0 } : "length";
  if (datagram.length < bodyStart(kind) + TAG_BYTES) return "short";
  const high = numberIn(datagram, 8);
  if (high > 0x1f_ffff) return "counter";
  return { kind, connection, counter: high * 2 ** 32 + numberIn(datagram, 12) };
}

/** The body, or null when the seal does not hold. */
export function openDatagram(
  key: KeyObject,
  datagram: Uint8Array,
  header: Header,
): Uint8Array | null {
  const bodyAt = bodyStart(header.kind);
  const tagAt = datagram.length - TAG_BYTES;
  const decipher = createDecipheriv(CIPHER, key, nonceOf(datagram));
  decipher.setAAD(datagram.subarray(0, bodyAt));
  decipher.setAuthTag(datagram.subarray(tagAt));
  const body = decipher.update(datagram.subarray(bodyAt, tagAt));
  try {
    decipher.final();
  } catch {
    return null;
  }
  return body;
}

function bodyStart(kind: number): number {
  return kind === kinds.open ? OPEN_BODY_AT : HEADER_BYTES;
}

function writeStart(datagram: Uint8Array, kind: number, connection: number): void {
  datagram[0] = MAGIC_0;
  datagram[1] = MAGIC_1;
  datagram[2] = WIRE_VERSION;
  datagram[3] = kind;
  writeNumber(datagram, 4, connection);
}

/** The low four bytes of it, big-endian. */
function writeNumber(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

const nonce = new Uint8Array(12);

/** Four zeros and the counter. The cipher copies it at once. */
function nonceOf(datagram: Uint8Array): Uint8Array {
  for (let i = 0; i < 8; i++) nonce[4 + i] = datagram[8 + i]!;
  return nonce;
}
