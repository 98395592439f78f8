/** Big-endian integers in byte arrays: the few reads and writes that every format of this folder is
 *  made of. */

import { crc32 } from "node:zlib";

export { crc32 };

/** Behind what people may read: eight hex digits. */
export function textChecksum(text: string): string {
  return crc32(text).toString(16).padStart(8, "0");
}

const ZEROS = new Uint8Array(65_536);

/** Where the last byte that is not zero ends, `from` at least. A block at a time: most of a segment
 *  is zeros when a node starts. */
export function endOfNonZeroBytes(bytes: Uint8Array, from: number): number {
  let end = bytes.length;
  for (let at = end - ZEROS.length; at >= from; at -= ZEROS.length) {
    if (Buffer.compare(bytes.subarray(at, end), ZEROS) !== 0) break;
    end = at;
  }
  while (end > from && bytes[end - 1] === 0) end -= 1;
  return end;
}

/** A byte, or 0 beyond the end: callers check lengths first. */
export function readU8(bytes: Uint8Array, offset: number): number {
  return bytes[offset] ?? 0;
}

/** Two bytes as an unsigned integer. */
export function readU16(bytes: Uint8Array, offset: number): number {
  return (readU8(bytes, offset) << 8) | readU8(bytes, offset + 1);
}

/** Four bytes as an unsigned integer. */
export function readU32(bytes: Uint8Array, offset: number): number {
  const high = (readU8(bytes, offset) << 24) | (readU8(bytes, offset + 1) << 16);
  return (high | (readU8(bytes, offset + 2) << 8) | readU8(bytes, offset + 3)) >>> 0;
}

/** Eight bytes as a number; check `Number.isSafeInteger` before trusting it. */
export function readU64(bytes: Uint8Array, offset: number): number {
  return readU32(bytes, offset) * 0x1_0000_0000 + readU32(bytes, offset + 4);
}

export function writeU16(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value >>> 8;
  bytes[offset + 1] = value;
}

export function writeU32(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value >>> 24;
  bytes[offset + 1] = value >>> 16;
  bytes[offset + 2] = value >>> 8;
  bytes[offset + 3] = value;
}

/** `value` is a safe integer of at least 0. */
export function writeU64(bytes: Uint8Array, offset: number, value: number): void {
  writeU32(bytes, offset, Math.floor(value / 0x1_0000_0000));
  writeU32(bytes, offset + 4, value >>> 0);
}
