/** Holds the example programs of the guides, for users who have only the executable. */

// oxlint-disable import/default -- The rule does not know that these imports are text.
import eachEntry from "../../docs/examples/each-entry.sh" with { type: "text" };
import election from "../../docs/examples/election.py" with { type: "text" };
import main from "../../docs/examples/main.ts" with { type: "text" };
import service from "../../docs/examples/service.ts" with { type: "text" };
import updateNginx from "../../docs/examples/update-nginx.sh" with { type: "text" };

/** The Markdown with which `raft help kv` ends. */
export const KV_EXAMPLES: string = formatFile("update-nginx", "sh", updateNginx);

/** The Markdown with which `raft help locks` ends. */
export const LOCK_EXAMPLES: string = [
  formatFile("service.ts", "ts", service),
  formatFile("main.ts", "ts", main),
  formatFile("election.py", "python", election),
  formatFile("each-entry", "sh", eachEntry),
].join("\n");

/** Returns a file as a section of its own. */
function formatFile(name: string, language: string, text: string): string {
  return `### ${name}\n\n\`\`\`${language}\n${text}\`\`\`\n`;
}
