/**
 * Rejects words from the private vocabulary that this project used in its early versions. The rule
 * applies to identifiers, comments, strings and documents.
 */

import { forEachFile, type Rule } from "./rule.ts";
import { findAll } from "./source-text.ts";

/** Each rejected word, as a regular expression, and the standard term to use instead. */
const REPLACEMENTS: readonly (readonly [pattern: string, replacement: string])[] = [
  ["found(ed|ings?|ers?)", "bootstrap, initial member"],
  ["heirs?", "successor, transferee"],
  ["strangers?", "non-member, unknown peer, attacker"],
  ["rotted", "corrupt"],
  ["mend(s|ed)?", "repair"],
  ["tenure", "lease"],
  ["wayless", "without a route"],
  ["unheard", "undiscovered, unreachable"],
  ["unasked", "unsolicited"],
  ["(un)?heed(s|ed)?", "accept, ignore"],
  ["unless typed", "by default"],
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
    { "src/node/a.ts": "// The heir gets a response." },
    { "src/node/a.ts": "const isFounded = true;" },
    { "src/node/a.ts": "const MAX_STRANGERS = 8;" },
    { "src/node/a.ts": 'throw new Error("the cluster is not founded");' },
    { "test/unit/node/founding.test.ts": "" },
    { "README.md": "The node is unheard." },
  ],
  valid: [{ "src/node/a.ts": "// Nobody found the recommended leader in their configuration." }],
};
