/** Hashes the events of a simulated run, so that two runs can be compared. */

/** A 64-bit hash of a sequence of values. Identical runs produce the same fingerprint. */
export class Fingerprint {
  #a = 0x9e3779b9 | 0;
  #b = 0x85ebca6b | 0;

  /** Adds a number to the hash, with a precision of 2^-20. */
  add(value: number): void {
    const high = Math.floor(value / 4096);
    const low = Math.floor((value - high * 4096) * 1048576);
    this.#a = Math.imul(this.#a ^ low, 0x9e3779b1) ^ (this.#b >>> 15);
    this.#b = Math.imul(this.#b ^ high, 0xc2b2ae35) ^ (this.#a >>> 13);
  }

  /** Adds each character of a text to the hash. */
  addText(text: string): void {
    for (const character of text) this.add(character.charCodeAt(0));
  }

  /**
   * Adds the length and the last eight bytes of a datagram to the hash. In an encrypted datagram,
   * those bytes belong to the authentication tag, so they depend on all other bytes.
   */
  addDatagram(bytes: Uint8Array): void {
    let value = bytes.length;
    for (let at = Math.max(0, bytes.length - 8); at < bytes.length; at++) {
      value = Math.imul(value, 31) + (bytes[at] ?? 0);
    }
    this.add(value | 0);
  }

  /** Returns the hash as 16 hexadecimal digits. */
  toHex(): string {
    const hex = (value: number): string => (value >>> 0).toString(16).padStart(8, "0");
    return hex(this.#a) + hex(this.#b);
  }
}
