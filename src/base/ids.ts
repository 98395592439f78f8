/**
 * Converts 16-byte IDs between their binary form and the hex strings that the program uses.
 *
 * The same few IDs occur in every request and every record. Building a new string, including its
 * allocation and its hash for the next map lookup, costs ten times as much as finding an existing
 * one, so `readId` caches recent strings. A cache hit compares all 16 bytes, so a collision only
 * causes an eviction.
 */

/** The capacity of the ID cache, a power of two. Each bucket has two slots, newest first. */
const CACHE_SLOTS = 16_384;
const WORDS_PER_ID = 4;
/** The size of a binary ID, such as a cluster ID or a client ID, in bytes. */
export const ID_BYTES = 16;

const cachedWords = new Int32Array(CACHE_SLOTS * WORDS_PER_ID);
const cachedTexts: (string | undefined)[] = Array.from({ length: CACHE_SLOTS }, () => undefined);

/** Returns the 16 bytes at `offset` as 32 lowercase hex digits. The caller checks the bounds. */
export function readId(bytes: Uint8Array, offset: number): string {
  const first = wordAt(bytes, offset);
  const second = wordAt(bytes, offset + 4);
  const third = wordAt(bytes, offset + 8);
  const fourth = wordAt(bytes, offset + 12);
  const newerSlot = (first ^ second) & (CACHE_SLOTS - 2);
  for (let slot = newerSlot; slot <= newerSlot + 1; slot++) {
    const wordIndex = slot * WORDS_PER_ID;
    const isSame =
      cachedWords[wordIndex] === first &&
      cachedWords[wordIndex + 1] === second &&
      cachedWords[wordIndex + 2] === third &&
      cachedWords[wordIndex + 3] === fourth;
    const cached = cachedTexts[slot];
    if (isSame && cached !== undefined) return cached;
  }
  const text = bytes.subarray(offset, offset + ID_BYTES).toHex();
  const wordIndex = newerSlot * WORDS_PER_ID;
  cachedWords.copyWithin(wordIndex + WORDS_PER_ID, wordIndex, wordIndex + WORDS_PER_ID);
  cachedTexts[newerSlot + 1] = cachedTexts[newerSlot];
  cachedWords[wordIndex] = first;
  cachedWords[wordIndex + 1] = second;
  cachedWords[wordIndex + 2] = third;
  cachedWords[wordIndex + 3] = fourth;
  cachedTexts[newerSlot] = text;
  return text;
}

/** Converts a hex ID to bytes. An empty string yields an empty array. */
export function idToBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length / 2);
  writeId(bytes, 0, text);
  return bytes;
}

/** Writes the bytes of the hex ID `text` at `offset`. */
export function writeId(bytes: Uint8Array, offset: number, text: string): void {
  for (let digit = 0; digit < text.length; digit += 2)
    bytes[offset + digit / 2] = (hexDigitAt(text, digit) << 4) | hexDigitAt(text, digit + 1);
}

function hexDigitAt(text: string, offset: number): number {
  const code = text.charCodeAt(offset);
  return code <= 57 ? code - 48 : (code | 32) - 87;
}

function wordAt(bytes: Uint8Array, offset: number): number {
  return (
    (bytes[offset]! << 24) |
    (bytes[offset + 1]! << 16) |
    (bytes[offset + 2]! << 8) |
    bytes[offset + 3]!
  );
}
