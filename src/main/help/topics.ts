/** Chooses the text that `raft help` prints for its arguments. */

import { version } from "../../../package.json";
import { quoted } from "../../base/text.ts";
import { didYouMean, suggestTopic } from "../../cli/args/suggestions.ts";
import { UsageError } from "../../cli/exit-codes.ts";
import { COMMAND_NAMES, loadAllCommands, loadCommand } from "../registry.ts";
import { formatGuide, formatMentions, GUIDE_NAMES, GUIDES, HELP_TOPICS } from "./guides.ts";
import {
  formatCommandHelp,
  formatContents,
  formatMainHelp,
  formatReference,
  formatVariablesAndExitCodes,
} from "./usage.ts";

/**
 * Returns the text of `raft help [TOPIC [SECTION]]`. If a command and a guide have the same name,
 * the text has both, unless the next word selects a subcommand or a section of the guide.
 */
export async function formatHelpTopic(
  [topic, ...rest]: readonly string[],
  executable: string,
): Promise<string> {
  if (topic === undefined || ["help", "--help", "-h"].includes(topic))
    return formatOverview(executable);
  if (topic === "--all") return formatManual(executable);
  if (topic === "licenses") return (await import("./licenses.ts")).LICENSE_NOTICES.trimEnd();
  const words = rest.filter((word) => !word.startsWith("-"));
  const command = await loadCommand(topic);
  const isSubcommand = command?.positionals.choices?.includes(words[0] ?? "") === true;
  const guide = isSubcommand ? null : await formatGuide(topic, executable, words.join(" "));
  if (guide !== null && (command === null || words.length > 0)) return guide.trimEnd();
  if (command !== null) return joinTexts([formatCommandHelp(executable, command), guide]);
  const topics = suggestTopic(topic, [...COMMAND_NAMES, ...HELP_TOPICS]);
  const question = didYouMean(topics.map((name) => `${executable} help ${name}`));
  const query = [topic, ...words].join(" ");
  const mentions = await formatMentions(query, executable);
  if (mentions !== null) return `${mentions}${question}`;
  throw new UsageError(`there is no command or guide named ${quoted(query)}${question}`);
}

/**
 * Returns the text of `raft help --all`, which contains the help of every command and all guides.
 */
async function formatManual(executable: string): Promise<string> {
  const reference = formatReference(executable, await loadAllCommands());
  const topics = await Promise.all(GUIDE_NAMES.map((name) => formatGuide(name, executable)));
  const contents = formatContents(executable, version, GUIDES);
  // The exit codes come last, so that they stay on the screen.
  return joinTexts([contents, reference, ...topics, formatVariablesAndExitCodes()]);
}

function joinTexts(texts: readonly (string | null)[]): string {
  return texts.flatMap((text) => text?.trim() ?? []).join("\n\n\n");
}

/** Returns the text of `raft --help`. */
export function formatOverview(executable: string): string {
  return formatMainHelp(executable, version, HELP_TOPICS);
}
