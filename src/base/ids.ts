/** Ids of 16 bytes as the text that the rest of the program knows them by.
 *
 *  The same few ids come again and again: with every request of a client, in every record. To make
 *  the text anew each time costs ten times as much as to find it (the text, its hash for the next
 *  map, its memory), so the last ones that were read are kept. What is found was compared byte for
 *  byte; ids that share a place only push each other out. */

/** Ids kept: a power of two, in rows of two places, the newer first. */
const CACHE_SLOTS = 16_384;
const WORDS_PER_ID = 4;
export const ID_BYTES = 16;

const cachedWords = new Int32Array(CACHE_SLOTS * WORDS_PER_ID);
const cachedTexts: (string | undefined)[] = Array.from({ length: CACHE_SLOTS }, () => undefined);
const HEX_BY_BYTE = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** 32 lower-case hex digits of the 16 bytes at `offset`, which are there. */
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
  const text = toHex(bytes, offset);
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

/** The bytes of such a text; of an empty one none. */
export function idToBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length / 2);
  writeId(bytes, 0, text);
  return bytes;
}

export function writeId(bytes: Uint8Array, offset: number, text: string): void {
  for (let digit = 0; digit < text.length; digit += 2)
    bytes[offset + digit / 2] = (hexDigitAt(text, digit) << 4) | hexDigitAt(text, digit + 1);
}

function hexDigitAt(text: string, offset: number): number {
  const code = text.charCodeAt(offset);
  return code <= 57 ? code - 48 : (code | 32) - 87;
}

function toHex(bytes: Uint8Array, offset: number): string {
  let text = "";
  for (let byte = offset; byte < offset + ID_BYTES; byte++) text += HEX_BY_BYTE[bytes[byte]!]!;
  return text;
}

function wordAt(bytes: Uint8Array, offset: number): number {
  return (
    (bytes[offset]! << 24) |
    (bytes[offset + 1]! << 16) |
    (bytes[offset + 2]! << 8) |
    bytes[offset + 3]!
  );
}
