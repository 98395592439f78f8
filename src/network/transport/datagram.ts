/** Encodes, encrypts and decrypts the message types that WIRE.md specifies. */

import { createCipheriv, createDecipheriv, type KeyObject, timingSafeEqual } from "node:crypto";
import { freeMemory, acquireBuffer } from "./buffer-pool.ts";
import { readU32, writeU32 } from "../../formats/bytes.ts";
import { MAC_BYTES, computeMac } from "./crypto.ts";

/**
 * The protocol version, which is the third byte of every datagram. It must increase whenever the
 * layout of a frame, hello or request changes incompatibly. A receiver drops datagrams of any other
 * version, so that it cannot misinterpret them.
 */
export const WIRE_VERSION = 5;
/**
 * The size of the header of an encrypted datagram: magic, version, type, session index, counter.
 */
export const HEADER_BYTES = 16;
/** The size of the AES-GCM authentication tag at the end of an encrypted datagram. */
export const TAG_BYTES = 16;
/**
 * The size of both a cookie request and a cookie reply. The sizes are equal so that an attacker
 * cannot amplify traffic by forging the source address of a request.
 */
const COOKIE_MESSAGE_BYTES = 72;
/** The offset of the content of a cookie request or reply, after magic, version, type and index. */
const COOKIE_CONTENT_OFFSET = 8;
/**
 * The offset of the MAC in a handshake initiation. It follows the header, the initiator's session
 * index (4 bytes) and the initiator's ephemeral public key (32 bytes).
 */
const INITIATION_MAC_OFFSET = HEADER_BYTES + 4 + 32;
const INITIATION_BODY_OFFSET = INITIATION_MAC_OFFSET + MAC_BYTES;
const MAGIC_0 = 0x72;
const MAGIC_1 = 0x46;
const CIPHER = "aes-256-gcm";

/** The offset of the message type in every datagram. */
export const TYPE_OFFSET = 3;
/** The values of the message type. */
export const MESSAGE_TYPE = {
  cookieRequest: 1,
  cookieReply: 2,
  initiation: 3,
  response: 4,
  data: 5,
  /** A piece of a data message. fragments.ts has its layout. */
  fragment: 6,
} as const;

/** The unencrypted fields at the start of a datagram. */
export interface DatagramHeader {
  /** One of the values of {@link MESSAGE_TYPE}. */
  readonly type: number;
  /** The receiver's index for the session. A cookie request carries the sender's index instead. */
  readonly sessionIndex: number;
  /** The sender's nonce counter, below 2^53. It is 0 for cookie requests and replies. */
  readonly counter: number;
}

/** The values that are needed to build a handshake initiation, in addition to its payload. */
export interface InitiationFields {
  /** The initiator's session index and ephemeral public key, which are sent unencrypted. */
  readonly cleartext: Uint8Array;
  /** The responder's cookie. It is an input to the MAC of the initiation. */
  readonly cookie: Uint8Array;
  /** The key for the MAC: the node key if the initiator has it, and otherwise the client key. */
  readonly roleKey: Uint8Array;
}

/**
 * Builds a cookie request, the first message of a handshake.
 *
 * @param key - The client key.
 * @param sessionIndex - The initiator's index for the new session.
 * @param currentIndex - The responder's index for an existing session that the initiator is willing
 *   to keep using, or 0 if there is none.
 */
export function writeCookieRequest(
  key: Uint8Array,
  sessionIndex: number,
  currentIndex: number,
): Uint8Array {
  const content = Buffer.alloc(4);
  writeU32(content, 0, currentIndex);
  return writeCookieMessage(key, MESSAGE_TYPE.cookieRequest, sessionIndex, [content]);
}

/** Returns the index of the existing session that a cookie request asks about, or 0 for none. */
export function readCurrentIndex(datagram: Uint8Array): number {
  return readU32(datagram, COOKIE_CONTENT_OFFSET);
}

/**
 * Builds a cookie request or cookie reply: pads `content` with zeros and appends a MAC under `key`.
 */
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

/** Verifies the MAC of a cookie request or cookie reply in constant time. */
export function verifyCookieMessage(key: Uint8Array, datagram: Uint8Array): boolean {
  return timingSafeEqual(
    computeMac(key, datagram.subarray(0, -MAC_BYTES)),
    datagram.subarray(-MAC_BYTES),
  );
}

/**
 * Returns the responder's ephemeral public key and the cookie from a cookie reply. The key is a
 * view into `datagram`. The cookie is a copy, because the initiator needs it for retransmissions.
 */
export function readCookieReply(datagram: Uint8Array): readonly [Uint8Array, Uint8Array] {
  return [datagram.subarray(8, 40), new Uint8Array(datagram.subarray(40, 56))];
}

/** Encodes the initiator's session index and ephemeral public key for a handshake initiation. */
export function writeInitiationCleartext(sessionIndex: number, publicKey: Uint8Array): Uint8Array {
  const cleartext = Buffer.alloc(INITIATION_MAC_OFFSET - HEADER_BYTES);
  writeU32(cleartext, 0, sessionIndex);
  cleartext.set(publicKey, 4);
  return cleartext;
}

/** Returns a view of the initiator's session index and public key in a handshake initiation. */
export function readInitiationCleartext(datagram: Uint8Array): Uint8Array {
  return datagram.subarray(HEADER_BYTES, INITIATION_MAC_OFFSET);
}

/**
 * Verifies the MAC of a handshake initiation in constant time. The MAC covers the cookie and the
 * unencrypted fields, but not the ciphertext.
 */
export function verifyInitiationMac(
  roleKey: Uint8Array,
  cookie: Uint8Array,
  datagram: Uint8Array,
): boolean {
  const mac = computeMac(roleKey, cookie, datagram.subarray(0, INITIATION_MAC_OFFSET));
  return timingSafeEqual(mac, readInitiationMac(datagram));
}

/** Returns a view of the MAC in a handshake initiation. */
export function readInitiationMac(datagram: Uint8Array): Uint8Array {
  return datagram.subarray(INITIATION_MAC_OFFSET, INITIATION_BODY_OFFSET);
}

/**
 * Builds an encrypted datagram. All bytes before the ciphertext are authenticated as associated
 * data.
 *
 * @returns A buffer from the buffer pool. The socket releases it after sending.
 */
export function encryptDatagram(
  key: KeyObject,
  header: DatagramHeader,
  body: Uint8Array,
  initiation: InitiationFields | null = null,
): Uint8Array {
  const bodyOffset = bodyOffsetOf(header.type);
  const datagram = acquireBuffer(bodyOffset + body.length + TAG_BYTES);
  writePrefix(datagram, header.type, header.sessionIndex);
  writeU32(datagram, 8, Math.floor(header.counter / 2 ** 32));
  writeU32(datagram, 12, header.counter);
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

/**
 * Parses the header and performs the checks that need no cryptography.
 *
 * @returns The header, or the reason for dropping the datagram.
 */
export function readHeader(datagram: Uint8Array): DatagramHeader | string {
  if (datagram.length < HEADER_BYTES + TAG_BYTES) return "too short";
  if (datagram[0] !== MAGIC_0 || datagram[1] !== MAGIC_1) return "wrong magic number";
  if (datagram[2] !== WIRE_VERSION) return "wrong version";
  const type = datagram[TYPE_OFFSET]!;
  if (type < MESSAGE_TYPE.cookieRequest || type > MESSAGE_TYPE.fragment)
    return "unknown message type";
  const sessionIndex = readU32(datagram, 4);
  if (type === MESSAGE_TYPE.cookieRequest || type === MESSAGE_TYPE.cookieReply)
    return datagram.length === COOKIE_MESSAGE_BYTES
      ? { type, sessionIndex, counter: 0 }
      : "wrong length";
  if (datagram.length < bodyOffsetOf(type) + TAG_BYTES) return "too short";
  const high = readU32(datagram, 8);
  if (high > 0x1f_ffff) return "counter out of range";
  return {
    type,
    sessionIndex,
    counter: high * 2 ** 32 + readU32(datagram, 12),
  };
}

/** Decrypts a datagram. Returns the plaintext, or null if authentication fails. */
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
  datagram[TYPE_OFFSET] = type;
  writeU32(datagram, 4, sessionIndex);
}

const nonce = new Uint8Array(12);

/**
 * Returns the nonce of a datagram: four zero bytes followed by its counter. All calls share one
 * array, which is safe because the cipher copies the nonce immediately.
 */
function nonceOf(datagram: Uint8Array): Uint8Array {
  for (let i = 0; i < 8; i++) nonce[4 + i] = datagram[8 + i]!;
  return nonce;
}
