/** The five datagrams of WIRE.md as bytes, and the window that opens each only once. */

import { createCipheriv, createDecipheriv, type KeyObject, timingSafeEqual } from "node:crypto";
import { freeMemory, acquireBuffer } from "./buffer-pool.ts";
import { readUint32 } from "./bytes.ts";
import { MAC_BYTES, computeMac } from "./crypto.ts";

/** What this executable speaks; the header's third byte. It changes with the layout of any frame,
 *  hello or request: what speaks another one is dropped, and counted, before it could be
 *  misread. */
export const WIRE_VERSION = 3;
export const HEADER_BYTES = 16;
export const TAG_BYTES = 16;
/** ASK and COOKIE: nobody gets more than was sent in his name. */
const COOKIE_MESSAGE_BYTES = 72;
/** What ASK and COOKIE have behind magic, version, kind and connection. */
const COOKIE_CONTENT_OFFSET = 8;
/** OPEN has the opener's connection and public key behind its header, then a MAC. */
const INITIATION_MAC_OFFSET = HEADER_BYTES + 4 + 32;
const INITIATION_BODY_OFFSET = INITIATION_MAC_OFFSET + MAC_BYTES;
const MAGIC_0 = 0x72;
const MAGIC_1 = 0x46;
const CIPHER = "aes-256-gcm";

export const MESSAGE_TYPE = {
  cookieRequest: 1,
  cookieReply: 2,
  initiation: 3,
  response: 4,
  data: 5,
} as const;

export interface DatagramHeader {
  readonly type: number;
  /** The receiver's; of an ASK the sender's. */
  readonly sessionIndex: number;
  /** Of all sealed datagrams of a process; up to 2^53. */
  readonly counter: number;
}

/** What the opener says in clear, and what proves that it may. */
export interface InitiationFields {
  readonly cleartext: Uint8Array;
  readonly cookie: Uint8Array;
  readonly roleKey: Uint8Array;
}

/** `currentIndex`: the other side's number of the connection that leads there and may stay; 0: none. */
export function writeCookieRequest(
  key: Uint8Array,
  sessionIndex: number,
  currentIndex: number,
): Uint8Array {
  const content = Buffer.alloc(4);
  writeUint32(content, 0, currentIndex);
  return writeCookieMessage(key, MESSAGE_TYPE.cookieRequest, sessionIndex, [content]);
}

/** The connection that an ASK names. */
export function readCurrentIndex(datagram: Uint8Array): number {
  return readUint32(datagram, COOKIE_CONTENT_OFFSET);
}

/** An ASK or a COOKIE. */
export function writeCookieMessage(
  key: Uint8Array,
  type: number,
  sessionIndex: number,
  content: readonly Uint8Array[],
): Uint8Array {
  const datagram = acquireBuffer(COOKIE_MESSAGE_BYTES).fill(0);
  writePrefix(datagram, type, sessionIndex);
  datagram.set(Buffer.concat(content), COOKIE_CONTENT_OFFSET);
  datagram.set(computeMac(key, datagram.subarray(0, -MAC_BYTES)), COOKIE_MESSAGE_BYTES - MAC_BYTES);
  return datagram;
}

export function verifyCookieMessage(key: Uint8Array, datagram: Uint8Array): boolean {
  return timingSafeEqual(
    computeMac(key, datagram.subarray(0, -MAC_BYTES)),
    datagram.subarray(-MAC_BYTES),
  );
}

/** The offered public key, and a copy of the cookie: that is kept longer than a datagram is
 *  lent. */
export function readCookieReply(datagram: Uint8Array): readonly [Uint8Array, Uint8Array] {
  return [datagram.subarray(8, 40), new Uint8Array(datagram.subarray(40, 56))];
}

/** The opener's connection and public key, as they stand in an OPEN. */
export function writeInitiationCleartext(sessionIndex: number, publicKey: Uint8Array): Uint8Array {
  const cleartext = Buffer.alloc(INITIATION_MAC_OFFSET - HEADER_BYTES);
  writeUint32(cleartext, 0, sessionIndex);
  cleartext.set(publicKey, 4);
  return cleartext;
}

export function readInitiationCleartext(datagram: Uint8Array): Uint8Array {
  return datagram.subarray(HEADER_BYTES, INITIATION_MAC_OFFSET);
}

export function verifyInitiationMac(
  roleKey: Uint8Array,
  cookie: Uint8Array,
  datagram: Uint8Array,
): boolean {
  const mac = computeMac(roleKey, cookie, datagram.subarray(0, INITIATION_MAC_OFFSET));
  return timingSafeEqual(mac, readInitiationMac(datagram));
}

export function readInitiationMac(datagram: Uint8Array): Uint8Array {
  return datagram.subarray(INITIATION_MAC_OFFSET, INITIATION_BODY_OFFSET);
}

/** Makes the datagram in a buffer that nobody else has: the socket owns it until it is sent, and
 *  gives it back then. */
export function encryptDatagram(
  key: KeyObject,
  header: DatagramHeader,
  body: Uint8Array,
  initiation: InitiationFields | null = null,
): Uint8Array {
  const bodyOffset = bodyOffsetOf(header.type);
  const datagram = acquireBuffer(bodyOffset + body.length + TAG_BYTES);
  writePrefix(datagram, header.type, header.sessionIndex);
  writeUint32(datagram, 8, Math.floor(header.counter / 2 ** 32));
  writeUint32(datagram, 12, header.counter);
  if (initiation !== null) {
    datagram.set(initiation.cleartext, HEADER_BYTES);
    datagram.set(
      computeMac(
        initiation.roleKey,
        initiation.cookie,
        datagram.subarray(0, INITIATION_MAC_OFFSET),
      ),
      INITIATION_MAC_OFFSET,
    );
  }
  const cipher = createCipheriv(CIPHER, key, nonceOf(datagram));
  cipher.setAAD(datagram.subarray(0, bodyOffset));
  const ciphertext = cipher.update(body);
  datagram.set(ciphertext, bodyOffset);
  freeMemory(ciphertext);
  cipher.final();
  datagram.set(cipher.getAuthTag(), bodyOffset + body.length);
  return datagram;
}

/** The cheap checks, before any crypto: a header, or the reason to drop the datagram. */
export function readHeader(datagram: Uint8Array): DatagramHeader | string {
  if (datagram.length < HEADER_BYTES + TAG_BYTES) return "too short";
  if (datagram[0] !== MAGIC_0 || datagram[1] !== MAGIC_1) return "wrong magic number";
  if (datagram[2] !== WIRE_VERSION) return "wrong version";
  const type = datagram[3]!;
  if (type < MESSAGE_TYPE.cookieRequest || type > MESSAGE_TYPE.data) return "unknown message type";
  const sessionIndex = readUint32(datagram, 4);
  if (type === MESSAGE_TYPE.cookieRequest || type === MESSAGE_TYPE.cookieReply)
    return datagram.length === COOKIE_MESSAGE_BYTES
      ? { type, sessionIndex, counter: 0 }
      : "wrong length";
  if (datagram.length < bodyOffsetOf(type) + TAG_BYTES) return "too short";
  const high = readUint32(datagram, 8);
  if (high > 0x1f_ffff) return "counter out of range";
  return {
    type,
    sessionIndex,
    counter: high * 2 ** 32 + readUint32(datagram, 12),
  };
}

/** The body, or null when the seal does not hold. */
export function decryptDatagram(
  key: KeyObject,
  datagram: Uint8Array,
  header: DatagramHeader,
): Uint8Array | null {
  const bodyOffset = bodyOffsetOf(header.type);
  const tagOffset = datagram.length - TAG_BYTES;
  const decipher = createDecipheriv(CIPHER, key, nonceOf(datagram));
  decipher.setAAD(datagram.subarray(0, bodyOffset));
  decipher.setAuthTag(datagram.subarray(tagOffset));
  const body = decipher.update(datagram.subarray(bodyOffset, tagOffset));
  try {
    decipher.final();
  } catch {
    return null;
  }
  return body;
}

function bodyOffsetOf(type: number): number {
  return type === MESSAGE_TYPE.initiation ? INITIATION_BODY_OFFSET : HEADER_BYTES;
}

function writePrefix(datagram: Uint8Array, type: number, sessionIndex: number): void {
  datagram[0] = MAGIC_0;
  datagram[1] = MAGIC_1;
  datagram[2] = WIRE_VERSION;
  datagram[3] = type;
  writeUint32(datagram, 4, sessionIndex);
}

/** The low four bytes of it, big-endian. */
function writeUint32(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value >>> 24;
  bytes[offset + 1] = value >>> 16;
  bytes[offset + 2] = value >>> 8;
  bytes[offset + 3] = value;
}

const nonce = new Uint8Array(12);

/** Four zeros and the counter. The cipher copies it at once. */
function nonceOf(datagram: Uint8Array): Uint8Array {
  for (let i = 0; i < 8; i++) nonce[4 + i] = datagram[8 + i]!;
  return nonce;
}
