/**
 * Names that must all be distinct, but that case folding, trimming, Unicode normalization or a
 * plain object used as a map would confuse. Each is a valid lock name.
 */
export const SIMILAR_NAMES: readonly string[] = [
  "vip",
  "VIP",
  "vip ",
  " vip",
  "caf\u00e9",
  "cafe\u0301",
  "1",
  "01",
  "__proto__",
  "constructor",
  // The longest names, 64 bytes, which differ only in their last byte.
  `${"\u00e9".repeat(31)}xa`,
  `${"\u00e9".repeat(31)}xb`,
];
