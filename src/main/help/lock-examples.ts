/** Holds the example programs of the guide to locks, for users who have only the executable. */

// oxlint-disable import/default -- The rule does not know that these imports are text.
import eachEntry from "../../docs/examples/each-entry.sh" with { type: "text" };
import election from "../../docs/examples/election.py" with { type: "text" };
import main from "../../docs/examples/main.ts" with { type: "text" };
import service from "../../docs/examples/service.ts" with { type: "text" };

const FILES = [
  ["service.ts", "ts", service],
  ["main.ts", "ts", main],
  ["election.py", "python", election],
  ["each-entry", "sh", eachEntry],
] as const;

/** The Markdown with which `raft help locks` ends. Each file is a section of its own. */
export const LOCK_EXAMPLES = FILES.map(
  ([name, language, text]) => `### ${name}\n\n\`\`\`${language}\n${text}\`\`\`\n`,
).join("\n");
