/** A small seeded pseudorandom number generator (sfc32), for runs that must be reproducible. */

/** Returns a pseudorandom number in [0, 1) on each call. Never use these numbers for secrets. */
export type Random = () => number;

/** Creates a generator whose sequence depends only on `seed` modulo 2^32, on every machine. */
export function seededRandom(seed: number): Random {
  let a = seed | 0;
  let b = 0x9e3779b9 | 0;
  let c = 0x243f6a88 | 0;
  let counter = 1;
  const next = (): number => {
    const sum = (((a + b) | 0) + counter) | 0;
    counter = (counter + 1) | 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = (((c << 21) | (c >>> 11)) + sum) | 0;
    return (sum >>> 0) / 4294967296;
  };
  // Discard the first outputs, because they are similar for similar seeds.
  for (let i = 0; i < 12; i++) next();
  return next;
}
