/**
 * Checks that no remedy can change another cluster than the one that it is about, or delete the
 * last copy of a log by accident. The tests read every text in the source code, so they also cover
 * messages that no other test provokes.
 */

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parseAst } from "vitest/node";
import { formatRetryCommand, type CommandContext } from "../../src/cli/command.ts";
import { EXIT_MEANINGS } from "../../src/cli/exit-codes.ts";
import { loadAllCommands } from "../../src/main/registry.ts";
import { CommandSuggestions } from "../../src/diagnostics/command-suggestions.ts";
import { formatWipeCommand } from "../../src/diagnostics/directory-errors.ts";
import { guidePaths, readDocument, root } from "../support/guides.ts";

/** The texts that look like a changing command, but are no remedy, by what they are instead. */
const EXEMPT: Readonly<Record<string, readonly string[]>> = {
  "a usage line, or the name of a command that the user may have meant": [
    "cli/args/parser.ts: ${executable} ${command.name}",
    "cli/args/parser.ts: ${executable} ${command.name} ${argumentSyntax}",
    "cli/args/parser.ts: ${executable} ${command.name} ${programAfter} -- COMMAND...",
    "cli/args/suggestions.ts: ${executable} ${line}",
    "kv/commands/request.ts: ${executable} kv ${subcommand.usage}",
    "main/failures.ts: ${executable} ${line}",
    "main/main.ts: ${context.executable} ${first}",
    "main/main.ts: ${context.executable} kv serve",
  ],
  "a command that only reads": [
    "cli/commands/log.ts: ${context.executable} ${command} --offline ${shellQuote}",
    "web/commands/simulate.ts: ${formatCommandLine}",
    "web/commands/simulate.ts: ${formatCommandLine}${}",
    "kv/commands/offline.ts: ${executable} kv ${} ${options}${argument}",
    "kv/commands/request.ts: ${executable} kv ${allKeysCommand}",
    "main/failures.ts: ${formatCommandLine}",
  ],
  "a part of formatRetryCommand": [
    "cli/command.ts: ${executable} ${}",
    "cli/command.ts: ${formatCommandLine}",
  ],
  "the name of a command, without the arguments that it needs to run": [
    "cli/cluster/client-failure.ts: raft lock",
    "keys/commands/revocation-target.ts: raft key cert",
    "lock/commands/user-switch.ts: raft lock",
    "http/lock-routes.ts: raft lock",
    "kv/commands/failures.ts: raft lock",
    "kv/commands/keep.ts: raft lock",
    "kv/commands/serve.ts: raft kv",
    'main/internal-processes.ts: ${context.executable} lock" and cannot be run directly',
    "lock/commands/supervisor-messages.ts: raft lock",
    "cli/service/service-command.ts: raft up",
    "kv/etcd/transport/connections.ts: raft key cert",
    "kv/etcd/transport/json.ts: raft kv",
    "kv/run.ts: raft kv",
    "web/actions.ts: raft up --local can start a node",
    "web/page/keys/details.tsx: raft kv put",
    "web/page/keys/editor.tsx: raft kv put",
    "web/page/keys/effects.ts: raft kv put --keep",
    "web/page/keys/effects.ts: raft lock",
    "web/page/live/actions.tsx: raft send",
    "web/page/live/availability.ts: raft up",
    "web/page/live/stop-dialog.tsx: raft up",
    "web/page/live/verdict.ts: raft up --local has stopped, or the SSH connection to it has ended. You can still replay the events so far.",
    "web/page/live/verdict.ts: raft up --local no longer serves this page.",
    "http/append-route.ts: raft send",
  ],
  "the record of a command that has already run": [
    "cli/output/event-messages.ts: raft stop ${}${}",
  ],
  "no command": [
    "base/os/key-file.ts: raft key, so it was not overwritten",
    "base/os/loopback-id.ts: raft ${stableMachineName} ${machineId} ${namespace}",
    "network/transport/key-file.ts: raft key 1",
  ],
};

/** The files that format the help, which is exempt like the guides and their example programs. */
const HELP_FILES = /^src\/(main\/help|docs)\//;

/** The commands that change nothing themselves, although they have side effects as servers. */
const SERVERS = ["http", "ui"];

const commands = await loadAllCommands();
const help = JSON.stringify([commands, EXIT_MEANINGS]);
const changing = commands
  .filter(({ hasSideEffects, args }) => hasSideEffects === true && "cluster" in args)
  .filter(({ name }) => !SERVERS.includes(name))
  .map(({ name, readOnlySubcommands = [], readOnlyWithoutArgument = [] }) =>
    [
      name,
      ...readOnlySubcommands.filter(Boolean).map((each) => `(?! ${each}\\b)`),
      ...readOnlyWithoutArgument.map((each) => `(?! ${each}')`),
    ].join(""),
  );

const EXECUTABLE = String.raw`(\braft|\$\{[^}]*[eE]xecutable\})`;
const CHANGING = String.raw`(${changing.join("|")})(?![\w-])`;
/** A computed word, unless it is a version, as in "raft 2.0.0". */
const COMPUTED = String.raw`\$\{(?![^}]*([vV]ersion|build)\})`;
const REPETITION = String.raw`\$\{formatCommandLine\}`;

/**
 * Matches the executable and a changing or computed command, or a repetition of the user's command
 * line. The match ends with the line, or with the quotation that contains the command.
 */
const COMMAND = new RegExp(
  `(${EXECUTABLE} (${CHANGING}|${COMPUTED})|${REPETITION})[^'”\`\\n]*`,
  "g",
);

type SyntaxNode = { readonly type: string; readonly start: number; readonly end: number } & Record<
  string,
  unknown
>;

/** Returns each text of a module. A computed part appears as `${code}`. */
function listTexts(source: string, loader: "ts" | "tsx"): readonly string[] {
  const code = new Bun.Transpiler({ loader, deadCodeElimination: false }).transformSync(source);
  const texts: string[] = [];
  const computed = (node: SyntaxNode): string => {
    // The call is part of the surrounding text, which may add the option.
    if (!isCommandLine(node)) visit(node);
    const isName = ["Identifier", "MemberExpression"].includes(node.type);
    const shown = (isName ? node : (node["callee"] as SyntaxNode | undefined)) ?? null;
    return `\${${shown === null ? "" : code.slice(shown.start, shown.end)}}`;
  };
  const isCommandLine = (node: SyntaxNode): boolean =>
    (node["callee"] as SyntaxNode | undefined)?.["name"] === "formatCommandLine";
  const textOf = (node: SyntaxNode): string | null => {
    const part = (child: unknown): string =>
      textOf(child as SyntaxNode) ?? computed(child as SyntaxNode);
    if (node.type === "Literal" && typeof node["value"] === "string") return node["value"];
    if (node.type === "BinaryExpression" && node["operator"] === "+")
      return part(node["left"]) + part(node["right"]);
    if (node.type === "TemplateLiteral") {
      const parts = (node["expressions"] as SyntaxNode[]).map(part);
      const quasis = node["quasis"] as { value: { cooked: string } }[];
      return quasis.map(({ value }, at) => value.cooked + (parts[at] ?? "")).join("");
    }
    // A list that starts with the executable is a command line.
    const words = node.type === "ArrayExpression" ? (node["elements"] as SyntaxNode[]) : [];
    const first = words[0] ? code.slice(words[0].start, words[0].end) : "";
    return /^([\w.]*[eE]xecutable|"raft")$/.test(first) ? words.map(part).join(" ") : null;
  };
  const visit = (value: unknown): void => {
    if (typeof value !== "object" || value === null) return;
    const node = value as SyntaxNode;
    const text = isCommandLine(node) ? computed(node) : textOf(node);
    if (text === null) Object.values(node).forEach(visit);
    else texts.push(text);
  };
  visit(parseAst(code));
  return texts;
}

/** Returns the commands in a module's texts that may change a cluster without naming it. */
function findUnsafeCommands(source: string, loader: "ts" | "tsx" = "ts"): readonly string[] {
  // The help has the computed parts filled in, so compare only the text before the first of them.
  const isHelp = (text: string): boolean => {
    const start = text.split("${")[0]!;
    return start.length >= 30 && help.includes(JSON.stringify(start).slice(1, -1));
  };
  return listTexts(source, loader)
    .filter((text) => !isHelp(text))
    .flatMap((text) => text.match(COMMAND) ?? [])
    .filter((command) => !/ --cluster \S|\$\{format(Data|Node)Flags\}| --help$/.test(command));
}

const sourcePaths = readdirSync(join(root, "src"), { recursive: true, encoding: "utf8" })
  .map((name) => `src/${name.replaceAll("\\", "/")}`)
  .filter((path) => /(?<!\.d|_pb)\.tsx?$/.test(path) && !HELP_FILES.test(path));

describe("a remedy", () => {
  it("has --cluster in every command that changes something and accepts that option", () => {
    const found = sourcePaths.flatMap((path) =>
      findUnsafeCommands(readDocument(path), path.endsWith("x") ? "tsx" : "ts").map(
        (command) => `${path}: ${command}`,
      ),
    );
    const exempt = Object.values(EXEMPT).flatMap((texts) => texts.map((text) => `src/${text}`));
    expect([...new Set(found)].toSorted()).toEqual(exempt.toSorted());
  });

  it.each(["raft", "local", "group4"])("names the cluster %s if a builder makes it", (cluster) => {
    const retry = (...argv: string[]): string =>
      formatRetryCommand({ executable: "raft", argv } as unknown as CommandContext, cluster);
    const expected = `raft wipe 1 --cluster ${cluster}`;
    expect(new CommandSuggestions("raft", cluster).command("wipe 1")).toBe(expected);
    expect(formatWipeCommand({ id: 1, cluster, dataDir: null }, "raft")).toBe(expected);
    expect(retry("wipe", "1")).toBe(expected);
    expect(retry("wipe", "1", "--cluster", cluster)).toBe(expected);
    expect(retry("lock", "a", "--", "job", "--cluster")).toBe(
      `raft lock a --cluster ${cluster} -- job --cluster`,
    );
  });
});

/** Matches a wipe command, or words that ask for a wipe, unless they follow "not". */
const WIPE =
  /(raft|executable\}) wipe\b|(?<!not )\bwipe (it|its|node|them|th(e|is|at|ose|eir))\b|formatWipe/i;
/** Matches a line that builds a wipe command, and does not add `--save-old` to it. */
const PLAIN_WIPE_CALL = /formatWipe(Command|Clause)\((?!.*--save-old)/;

/** Reports whether a text has a sentence or a line that wipes a node and keeps no copy. */
function hasPlainWipe(text: string): boolean {
  return text
    .split(/\.\s|\n\n|\n *(?=(?:sudo |\$ )?\S*raft )/)
    .some((part) => WIPE.test(part.replaceAll(/\s+/g, " ")) && !part.includes("--save-old"));
}

/**
 * The files whose texts wipe a node without `--save-old`, by the reason. diagnostics.test.ts checks
 * the messages of the diagnostics one by one.
 */
const FILES_WITH_PLAIN_WIPE: Readonly<Record<string, readonly string[]>> = {
  "the errors of the command itself": ["backup/commands/wipe.ts"],
  "data that cannot be copied": ["backup/commands/old-data.ts"],
  "the end of a trial": ["backup/commands/successor-steps.ts"],
  "a caution against a wipe": ["backup/commands/restore.ts"],
  "a node without entries, or a log that the user gives up on purpose": [
    "backup/commands/restore-errors.ts",
    "cli/up/other-data.ts",
    "diagnostics/directory-errors.ts",
    "diagnostics/messages/bootstrap.ts",
    "diagnostics/messages/storage.ts",
    "diagnostics/remedies.ts",
  ],
};

/** The sections of the guides that mention a wipe without `--save-old`, by the reason. */
const SECTIONS_WITH_PLAIN_WIPE: Readonly<Record<string, readonly string[]>> = {
  "a description of the command": ["Choose the data directory", "Shared home directories"],
  "the end of a trial or an exercise": [
    "Clean up",
    "On three machines",
    "Rehearse a restore",
    "Reset",
    "Try it on one machine",
  ],
  "data that the user gives up on purpose": [
    "Old data is in the way",
    "Remove a machine",
    "Remove a service",
    "The cluster is unreachable (exit code 3)",
    "The data was written by another version",
    "The old data seems to be gone",
  ],
};

describe("advice to wipe a node", () => {
  it("has --save-old in every message, unless no log is lost by accident", () => {
    const found = sourcePaths.filter((path) => {
      const source = readDocument(path);
      const texts = listTexts(source, path.endsWith("x") ? "tsx" : "ts");
      return PLAIN_WIPE_CALL.test(source) || texts.some(hasPlainWipe);
    });
    const exempt = Object.values(FILES_WITH_PLAIN_WIPE).flat();
    expect(new Set(found)).toEqual(new Set(exempt.map((path) => `src/${path}`)));
  });

  it("has --save-old in every guide, unless no log is lost by accident", () => {
    const found = guidePaths
      .filter((path) => !path.endsWith("changelog.md"))
      .flatMap((path) => readDocument(path).split(/^#+ /m).filter(hasPlainWipe))
      .map((section) => section.split("\n")[0]!);
    expect(new Set(found)).toEqual(new Set(Object.values(SECTIONS_WITH_PLAIN_WIPE).flat()));
  });
});

describe("the search for unsafe commands", () => {
  it.each([
    "`Delete it with '${executable} wipe ${id}', or add --cluster NAME.`",
    "advice('Stop it:', `${context.executable} stop all`)",
    "`${executable} ${subcommand}`",
    "`${isOld ? `${executable} trim --before 5` : ''}`",
    "executable + ' members remove ' + id",
    "[executable, 'recover'].join(' ')",
    `"Run 'raft kv clear'."`,
    "`${formatCommandLine(context)} --yes`",
    "advice('Try again:', formatCommandLine(context))",
  ])("reports %s", (expression) => {
    expect(findUnsafeCommands(`export const text = ${expression};`)).toHaveLength(1);
  });

  it.each([
    "`${executable} wipe ${id} --cluster ${cluster}`",
    "`${executable} kv get color`",
    "`${executable} help wipe`",
    "suggestions.command('wipe 1')",
  ])("accepts %s", (expression) => {
    expect(findUnsafeCommands(`export const text = ${expression};`)).toEqual([]);
  });
});
