/**
 * Rejects words from the private vocabulary that this project used in its early versions. The rule
 * applies to identifiers, comments, strings and documents.
 */

import { forEachFile, type Rule } from "./rule.ts";
import { findAll } from "./source-text.ts";

/** Each rejected word, as a regular expression, and the standard term to use instead. */
const REPLACEMENTS: readonly (readonly [pattern: string, replacement: string])[] = [
  ["whoever|whom|(some|no|any|every)body", "the actor: the leader, the client, the caller"],
  ["found(ed|ings?|ers?)", "bootstrap, initial member"],
  ["heirs?", "successor, transferee"],
  ["strangers?", "non-member, unknown peer, attacker"],
  ["(is|be|was|are) let in", "add, join"],
  ["let(s|ting)? (it |them )?go", "trim, release"],
  ["rotted", "corrupt"],
  ["mend(s|ed)?", "repair"],
  ["tenure", "lease"],
  ["under way", "in flight, in progress"],
  ["hands? on", "forward"],
  ["wayless", "without a route"],
  ["unheard", "undiscovered, unreachable"],
  ["unasked", "unsolicited"],
  ["(un)?heed(s|ed)?", "accept, ignore"],
  ["who leads", "the leader"],
  ["unless typed", "by default"],
  ["anew", "again"],
  ["for good|for ever", "permanently, indefinitely"],
];

/** The rule that rejects the words. */
export const VOCABULARY_RULE: Rule = {
  title: "names and text use standard terms",
  check: forEachFile(/\.(ts|md|txt|py|sh|yml)$/, (text, path) => {
    // This file must quote the rejected words.
    if (path.endsWith("/vocabulary.ts")) return [];
    const words = `${path} ${text}`
      .replace(/([a-z])([A-Z])/g, "$1 $2")
      .replaceAll("_", " ")
      .toLowerCase();
    return REPLACEMENTS.flatMap(([pattern, replacement]) =>
      [...new Set(findAll(words, new RegExp(`\\b(${pattern})\\b`, "g")))].map(
        (word) => `instead of "${word}", write ${replacement}`,
      ),
    );
  }),
  invalid: [
    { "src/node/a.ts": "// Whoever asks gets a response." },
    { "src/node/a.ts": "const isFounded = true;" },
    { "src/node/a.ts": "const MAX_STRANGERS = 8;" },
    { "src/node/a.ts": 'throw new Error("the cluster is not founded");' },
    { "test/unit/node/founding.test.ts": "" },
    { "README.md": "The request is under way." },
  ],
  valid: [{ "src/node/a.ts": "// The recommended leader was not found in their configuration." }],
};
