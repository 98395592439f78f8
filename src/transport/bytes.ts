/** Split from a larger file. */

/** Four bytes, big-endian. */
export function readUint32(bytes: Uint8Array, offset = 0): number {
  const low = (bytes[offset + 1]! << 16) | (bytes[offset + 2]! << 8) | bytes[offset + 3]!;
  return bytes[offset]! * 2 ** 24 + low;
}

/** 32 hex digits to 16 bytes, and any other even number of digits. */
export function fromHex(hex: string): Uint8Array {
  return Uint8Array.from(Buffer.from(hex, "hex"));
}

/** What arrives is a Buffer, which needs no view to be read. */
export function toHex(bytes: Uint8Array): string {
  if (bytes instanceof Buffer) return bytes.toString("hex");
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("hex");
}
