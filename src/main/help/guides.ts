/**
 * Lists the guides that `raft help TOPIC` prints.
 *
 * Each guide is the Markdown file `src/docs/TOPIC.md`, which is also read in the repository. The
 * files are compiled into the executable and loaded only when the user asks for them.
 */

import { quoted } from "../../base/text.ts";
import { advice } from "../../diagnostics/format.ts";
import { UsageError } from "../../cli/exit-codes.ts";
import { terminalColumns } from "../../cli/output/terminal.ts";
import { searchSections, sectionsOf, toSectionName } from "./sections.ts";

interface Guide {
  /** The topic, which is also the file name without `.md`. */
  readonly name: string;
  /** One line for `raft help --all`, capitalized and without a final period. */
  readonly description: string;
  readonly load: () => Promise<{ readonly default: string }>;
}

/** All guides, in reading order. */
export const GUIDES: readonly Guide[] = [
  {
    name: "getting-started",
    description: "Set up a cluster on one machine or on three",
    load: () => import("../../docs/getting-started.md", { with: { type: "text" } }),
  },
  {
    name: "playground",
    description: "Learn Raft by breaking a simulated cluster in the browser",
    load: () => import("../../docs/playground.md", { with: { type: "text" } }),
  },
  {
    name: "lab",
    description: "A lab course: seven exercises for students",
    load: () => import("../../docs/lab.md", { with: { type: "text" } }),
  },
  {
    name: "own-raft",
    description: "Write your own Raft, and find its bugs with raft test",
    load: () => import("../../docs/own-raft.md", { with: { type: "text" } }),
  },
  {
    name: "ui",
    description: "Watch a cluster in the browser, and step through an election",
    load: () => import("../../docs/ui.md", { with: { type: "text" } }),
  },
  {
    name: "concepts",
    description: "How raft works and how it compares, with a glossary",
    load: () => import("../../docs/concepts.md", { with: { type: "text" } }),
  },
  {
    name: "kv",
    description: "The key-value store, from the shell and from a program",
    async load() {
      const page = await import("../../docs/kv.md", { with: { type: "text" } });
      const { KV_EXAMPLES } = await import("./example-files.ts");
      return { default: `${page.default}\n${KV_EXAMPLES}` };
    },
  },
  {
    name: "etcd",
    description: "Use etcd clients with the store, and how it differs from etcd",
    load: () => import("../../docs/etcd.md", { with: { type: "text" } }),
  },
  {
    name: "state-machines",
    description: "Tutorial: replicate a counter and a bank in TypeScript",
    load: () => import("../../docs/state-machines.md", { with: { type: "text" } }),
  },
  {
    name: "guarantees",
    description: "Guarantees, tolerated failures, security and limits",
    load: () => import("../../docs/guarantees.md", { with: { type: "text" } }),
  },
  {
    name: "operations",
    description: "Run as a service, replace machines, back up, recover, upgrade",
    load: () => import("../../docs/operations.md", { with: { type: "text" } }),
  },
  {
    name: "security",
    description: "Cluster keys, certificates and local users",
    load: () => import("../../docs/security.md", { with: { type: "text" } }),
  },
  {
    name: "store",
    description: "Operate the key-value store: quota, history, limits, leases",
    load: () => import("../../docs/store.md", { with: { type: "text" } }),
  },
  {
    name: "troubleshooting",
    description: "Common symptoms and messages, and what to do",
    load: () => import("../../docs/troubleshooting.md", { with: { type: "text" } }),
  },
  {
    name: "locks",
    description: "Locks, fencing tokens and leader election",
    async load() {
      const page = await import("../../docs/locks.md", { with: { type: "text" } });
      const { LOCK_EXAMPLES } = await import("./example-files.ts");
      return { default: `${page.default}\n${LOCK_EXAMPLES}` };
    },
  },
  {
    name: "library",
    description: "The client library for Node.js and Bun",
    load: () => import("../../docs/library.md", { with: { type: "text" } }),
  },
  {
    name: "testing",
    description: "Test a state machine or a service on a simulated cluster",
    load: () => import("../../docs/testing.md", { with: { type: "text" } }),
  },
  {
    name: "http",
    description: "The HTTP API for the log, the store and locks",
    load: () => import("../../docs/http.md", { with: { type: "text" } }),
  },
  {
    name: "logging",
    description: "Log levels, formats and event names, with jq examples",
    load: () => import("../../docs/logging.md", { with: { type: "text" } }),
  },
  {
    name: "metrics",
    description: "Prometheus metrics and example alert rules",
    async load() {
      const page = await import("../../docs/metrics.md", { with: { type: "text" } });
      const rules = await import("../../docs/alerts.yml", { with: { type: "text" } });
      return { default: `${page.default}\n\`\`\`yaml\n${rules.default}\`\`\`\n` };
    },
  },
  {
    name: "changelog",
    description: "What is new, and what to do before each upgrade",
    load: () => import("../../docs/changelog.md", { with: { type: "text" } }),
  },
];

/** The topics of all guides, in reading order. */
export const GUIDE_NAMES: readonly string[] = GUIDES.map(({ name }) => name);

/** The topics of `raft help` that are not commands. */
export const HELP_TOPICS: readonly string[] = [...GUIDE_NAMES, "licenses"];

/** The maximum number of sections that a search lists, so that the message fits on a screen. */
const MAX_LISTED_SECTIONS = 8;

/**
 * Lists the sections of all guides that mention `query` as commands, the most relevant one first.
 *
 * @returns The text to print, or null if no section mentions it.
 */
export async function formatMentions(query: string, executable: string): Promise<string | null> {
  const guides = new Map<string, string>();
  for (const { name, load } of GUIDES) guides.set(name, (await load()).default);
  const topics = searchSections(guides, query);
  if (topics.length === 0) return null;
  const sentence =
    topics.length > MAX_LISTED_SECTIONS
      ? `${topics.length} sections of the guides mention ${quoted(query)}. The most relevant are:`
      : `The guides mention ${quoted(query)} here:`;
  const listed = topics.slice(0, MAX_LISTED_SECTIONS);
  return advice(sentence, ...listed.map((topic) => `${executable} help ${topic}`));
}

/** The line width if standard output is not a terminal. */
const DEFAULT_COLUMNS = 80;
/** The line width on a wide terminal, where longer lines would be hard to read. */
const MAX_COLUMNS = 100;

/**
 * Returns a guide formatted for standard output, or null if there is no guide on `topic`.
 *
 * @param executable - The executable as the user invoked it, for references to other guides.
 * @param section - The name or title of the only section to return, or "" for the whole guide.
 * @throws {UsageError} If the guide has no such section. The message lists those that it has.
 */
export async function formatGuide(
  topic: string,
  executable: string,
  section = "",
): Promise<string | null> {
  const guide = GUIDES.find(({ name }) => name === topic);
  if (guide === undefined) return null;
  const [file, { formatMarkdown }] = await Promise.all([
    guide.load(),
    import("../../cli/output/markdown.ts"),
  ]);
  const available = terminalColumns();
  const columns = available === Infinity ? DEFAULT_COLUMNS : Math.min(available, MAX_COLUMNS);
  if (section === "") return formatMarkdown(file.default, executable, columns);
  const command = `${executable} help ${guide.name}`;
  const sections = sectionsOf(file.default);
  const match = sections.find(({ name }) => name === toSectionName(section));
  if (match === undefined) {
    const problem = `the guide ${quoted(guide.name)} has no section ${quoted(section)}`;
    const commands = sections.map(({ name }) => `${command} ${name}`);
    throw new UsageError(advice(`${problem}\nIt has these sections:`, ...commands));
  }
  // The rest of the guide is not printed, so a link to another section needs a command too.
  const markdown = match.markdown.replaceAll("](#", `](${guide.name}.md#`);
  return formatMarkdown(markdown, executable, columns);
}
