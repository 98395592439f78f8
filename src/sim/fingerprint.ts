/** TODO */

/** A hash of everything that happened, in order: equal for equal runs. */
export class Fingerprint {
  #a = 0x9e3779b9 | 0;
  #b = 0x85ebca6b | 0;

  /** Any number; 2^-20 of its unit counts. */
  add(value: number): void {
    const high = Math.floor(value / 4096);
    const low = Math.floor((value - high * 4096) * 1048576);
    this.#a = Math.imul(this.#a ^ low, 0x9e3779b1) ^ (this.#b >>> 15);
    this.#b = Math.imul(this.#b ^ high, 0xc2b2ae35) ^ (this.#a >>> 13);
  }

  /** The last eight bytes: of a sealed datagram they are a function of all the others. */
  addDatagram(bytes: Uint8Array): void {
    let value = bytes.length;
    for (let at = Math.max(0, bytes.length - 8); at < bytes.length; at++) {
      value = Math.imul(value, 31) + (bytes[at] ?? 0);
    }
    this.add(value | 0);
  }

  toHex(): string {
    const hex = (value: number): string => (value >>> 0).toString(16).padStart(8, "0");
    return hex(this.#a) + hex(this.#b);
  }
}
