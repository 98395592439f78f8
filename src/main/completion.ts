/**
 * `raft completion SHELL` prints a script that completes commands and options in that shell. The
 * script is generated from the same declarations as `--help`.
 */

import type { FlagDefinition } from "../cli/args/options.ts";
import {
  type CommandContext,
  type ListedCommand,
  type RaftCommand,
  defineRaftCommand,
} from "../cli/command.ts";
import type { ExitCode } from "../cli/exit-codes.ts";
import { HELP_TOPICS } from "./help/guides.ts";

const SHELLS = ["bash", "zsh", "fish"] as const;

/** The parts of a command's declaration that shell completion needs. */
type CommandSyntax = Pick<ListedCommand, "name" | "summary" | "positionals" | "args">;

/**
 * Creates the declaration of `raft completion`.
 *
 * @param loadAllCommands - Loads the commands to complete. The registry passes this function in,
 *   because importing the registry here would create an import cycle.
 */
export function createCompletionCommand(
  loadAllCommands: () => Promise<readonly ListedCommand[]>,
): RaftCommand {
  return defineRaftCommand({
    name: "completion",
    overview: [
      "The script lets your shell complete commands and options when you press Tab.",
      "For bash, add this line to ~/.bashrc: `source <(raft completion bash)`",
      "For zsh, add this line to ~/.zshrc, after compinit: `source <(raft completion zsh)`",
      "For fish, run this once: `raft completion fish > ~/.config/fish/completions/raft.fish`",
    ],
    positionals: { usage: SHELLS.join(" | "), min: 1, max: 1, choices: SHELLS },
    args: {},
    examples: [
      ["completion bash", "Print the script for bash"],
      ["completion zsh", "Print the script for zsh"],
      ["completion fish", "Print the script for fish"],
    ],
    exitCodes: [],
    async run(args, { terminal }: CommandContext): Promise<ExitCode> {
      const all = await loadAllCommands();
      const topics = [...new Set([...HELP_TOPICS, ...all.map(({ name }) => name)])];
      const positionals = { usage: "", min: 0, max: 1, choices: topics };
      const help = {
        name: "help",
        summary: "Show a guide or the help for a command",
        positionals,
        args: {},
      };
      const commands: readonly CommandSyntax[] = [help, ...all];
      const [shell] = args.positionals;
      await terminal.writeOutput(
        shell === "fish" ? formatFishScript(commands) : formatBashScript(commands, shell === "zsh"),
      );
      return 0;
    },
  });
}

/**
 * Returns the completion script for bash, or for zsh, which runs it through `bashcompinit`.
 *
 * The script offers options only after the user has typed a dash, and program names after `--`. If
 * nothing matches, the shell offers file names.
 */
function formatBashScript(commands: readonly CommandSyntax[], isZsh: boolean): string {
  const cases = commands.map(
    (command) => `    ${command.name}) offered="${listCompletions(command).join(" ")}" ;;`,
  );
  const valueCases = commands.flatMap(({ name, args }) =>
    Object.entries(args).flatMap(([option, flag]) => {
      const values = listValues(flag);
      return values === "" ? [] : [`    "${name} --${option}") offered="${values}" ;;`];
    }),
  );
  return [
    ...(isZsh ? ["autoload -U +X bashcompinit && bashcompinit"] : []),
    "_raft() {",
    '  local offered="" typed="${COMP_WORDS[COMP_CWORD]}"',
    '  case "${COMP_WORDS[1]}" in',
    ...cases,
    "  esac",
    '  case "${COMP_WORDS[1]} ${COMP_WORDS[COMP_CWORD-1]}" in',
    ...valueCases,
    "  esac",
    `  [ "$COMP_CWORD" -eq 1 ] && offered="${commands.map(({ name }) => name).join(" ")}"`,
    '  [ -z "$typed" ] && offered="${offered%%--*}"',
    '  COMPREPLY=( $(compgen -W "$offered" -- "$typed") )',
    '  [ "${COMP_WORDS[COMP_CWORD-1]}" = -- ] && COMPREPLY=( $(compgen -c -- "$typed") )',
    "}",
    "complete -o default -F _raft raft ./raft",
    "",
  ].join("\n");
}

function formatFishScript(commands: readonly CommandSyntax[]): string {
  const quote = (text: string): string => `'${text.replace(/[\\']/g, "\\$&")}'`;
  const lines = commands.flatMap((command) => {
    const condition = `__fish_seen_subcommand_from ${command.name}`;
    return [
      `complete -c raft -n __fish_use_subcommand -f -a ${command.name} -d ${quote(command.summary)}`,
      ...(command.positionals.choices ?? []).map(
        (choice) => `complete -c raft -n ${quote(condition)} -a ${choice}`,
      ),
      ...Object.entries(command.args).map(([name, flag]) => {
        const { alias, type, description } = flag;
        const values = listValues(flag) === "" ? "" : ` -f -a ${quote(listValues(flag))}`;
        const short = alias === undefined ? "" : ` -s ${alias}`;
        const requiresValue = type === "string" ? " -r" : "";
        return `complete -c raft -n ${quote(condition)} -l ${name}${short}${requiresValue}${values} -d ${quote(description)}`;
      }),
    ];
  });
  return `${lines.join("\n")}\n`;
}

/** Returns the values that can follow an option, separated by spaces. Empty if any value can. */
function listValues(flag: FlagDefinition): string {
  return flag.type === "string" ? (flag.valueChoices?.join(" ") ?? "") : "";
}

/** Returns the subcommands and options that can follow the name of a command. */
function listCompletions({ args, positionals }: CommandSyntax): readonly string[] {
  return [
    ...(positionals.choices ?? []),
    ...Object.keys(args).map((name) => `--${name}`),
    "--help",
  ];
}
