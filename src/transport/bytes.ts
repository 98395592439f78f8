/** Split from a larger file. */

/** Four bytes, big-endian. */
export function numberIn(bytes: Uint8Array, at = 0): number {
  const low = (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
  return bytes[at]! * 2 ** 24 + low;
}

/** 32 hex digits to 16 bytes, and any other even number of digits. */
export function bytesOf(hex: string): Uint8Array {
  return Uint8Array.from(Buffer.from(hex, "hex"));
}

/** What arrives is a Buffer, which needs no view to be read. */
export function hexOf(bytes: Uint8Array): string {
  if (bytes instanceof Buffer) return bytes.toString("hex");
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("hex");
}
