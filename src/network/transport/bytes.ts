/** Conversions between bytes and hexadecimal text for datagrams and keys. */

/** Decodes an even number of hexadecimal digits into bytes. */
export function fromHex(hex: string): Uint8Array {
  return Uint8Array.from(Buffer.from(hex, "hex"));
}

/** Encodes bytes as lowercase hexadecimal digits. */
export function toHex(bytes: Uint8Array): string {
  // Received datagrams are already `Buffer` objects, so avoid creating another view of them.
  if (bytes instanceof Buffer) return bytes.toString("hex");
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("hex");
}
