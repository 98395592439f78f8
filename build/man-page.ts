/** Generates the man page raft(1) from the declarations of the commands. */
import { version } from "../package.json";
import type { ListedCommand } from "../src/cli/command.ts";
import { EXIT_MEANINGS } from "../src/cli/exit-codes.ts";
import { GUIDES } from "../src/main/help/guides.ts";
import { describeOption } from "../src/main/help/usage.ts";
import { loadAllCommands } from "../src/main/registry.ts";

/** Returns the man page in roff, with `date` in its footer. */
export async function formatManPage(date: Date): Promise<string> {
  return [
    `.TH RAFT 1 ${date.toISOString().slice(0, 10)} "raft ${version}"`,
    ".nh",
    ".ad l",
    ".SH NAME",
    escapeRoff("raft - a replicated log and key-value store for small clusters"),
    ".SH SYNOPSIS",
    ".B raft",
    "COMMAND [options]",
    ".SH COMMANDS",
    ...(await loadAllCommands()).flatMap(formatCommand),
    ".SH EXIT STATUS",
    ...formatList(Object.entries(EXIT_MEANINGS)),
    ".SH FILES",
    ...formatList([
      ["~/.config/raft/raft.env", "Defaults for the environment variables of a user"],
      ["/etc/default/raft", "The options of the services raft-raft-1 to raft-raft-9"],
      ["/etc/raft/CLUSTER/raft.key", "The cluster key of a service"],
      ["/var/lib/raft/CLUSTER/ID", "The data directory of a service"],
      ["/usr/share/raft/alerts.yml", "Alert rules for Prometheus"],
    ]),
    ".SH SEE ALSO",
    ...formatList([
      ["raft help COMMAND", "The JSON fields and environment variables of a command"],
      ...GUIDES.map(({ name, description }) => [`raft help ${name}`, description] as const),
    ]),
    "",
  ].join("\n");
}

function formatCommand(command: ListedCommand): readonly string[] {
  const { name, positionals, summary, overview = [], notes = [], list, args, examples } = command;
  return [
    ".SS",
    escapeRoff(`raft ${name} ${positionals.usage}`),
    ...[`${summary}.`, ...overview, ...notes].flatMap((text) => [escapeRoff(text), ".PP"]),
    ...formatList([...(list?.items ?? []), ...Object.entries(args).map(describeOption)]),
    ".PP",
    "Examples:",
    ...formatList(examples.map(([line, meaning]) => [`raft ${line}`, meaning])),
  ];
}

function formatList(items: readonly (readonly [term: string, text: string])[]): readonly string[] {
  return items.flatMap(([term, text]) => [".TP", `\\fB${escapeRoff(term)}\\fR`, escapeRoff(text)]);
}

/** Escapes the characters that roff would interpret, or replace with typographic ones. */
function escapeRoff(text: string): string {
  return text
    .trim()
    .replaceAll("\\", "\\e")
    .replaceAll("-", "\\-")
    .replaceAll("'", "\\(aq")
    .replaceAll("`", "\\(ga")
    .replaceAll("~", "\\(ti")
    .replaceAll("\u00a0", "\\ ")
    .replaceAll(/^\./gm, "\\&.");
}
