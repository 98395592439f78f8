/** Finds the word that a user probably meant by a misspelled command or option. */

/**
 * Returns the known word that differs from `input` in at most two adjacent letters, or else the
 * only one that starts with `input`. Returns null if there is none.
 */
export function nearestWord(input: string, known: readonly string[]): string | null {
  const word = input.toLowerCase();
  const [nearest] = known
    .map((candidate) => ({ each: candidate, letters: differingLength(word, candidate) }))
    .filter(
      ({ each: candidate, letters }) =>
        letters <= 2 && letters < Math.max(word.length, candidate.length),
    )
    .toSorted((a, b) => a.letters - b.letters);
  if (nearest !== undefined) return nearest.each;
  const [firstMatch, secondMatch] = known.filter(
    (candidate) => word.length >= 2 && candidate.startsWith(word),
  );
  return secondMatch === undefined ? (firstMatch ?? null) : null;
}

/** Returns the length of the longer word without the prefix and suffix that both words share. */
function differingLength(a: string, b: string): number {
  const shorter = Math.min(a.length, b.length);
  let prefixLength = 0;
  while (prefixLength < shorter && a[prefixLength] === b[prefixLength]) prefixLength += 1;
  let suffixLength = 0;
  while (
    suffixLength < shorter - prefixLength &&
    a.at(-1 - suffixLength) === b.at(-1 - suffixLength)
  )
    suffixLength += 1;
  return Math.max(a.length, b.length) - prefixLength - suffixLength;
}
