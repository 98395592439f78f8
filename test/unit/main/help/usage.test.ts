/**
 * Checks that `--help` is short, that `raft help` is complete, and that both fit the terminal and
 * mention only commands and options that exist.
 */

import { describe, expect, it } from "vitest";
import { FLAG_VARIABLES, FLAGS } from "../../../../src/cli/args/options.ts";
import type { ListedCommand } from "../../../../src/cli/command.ts";
import { EXIT_MEANINGS } from "../../../../src/cli/exit-codes.ts";
import { GUIDES, HELP_TOPICS } from "../../../../src/main/help/guides.ts";
import {
  formatCommandHelp,
  formatContents,
  formatMainHelp,
  formatReference,
  formatShortCommandHelp,
  formatVariablesAndExitCodes,
} from "../../../../src/main/help/usage.ts";
import { COMMAND_NAMES, loadCommand } from "../../../../src/main/registry.ts";
import { parseLine } from "../../../support/cli/run-command.ts";

const commands = (await Promise.all(COMMAND_NAMES.map(loadCommand))).filter(
  (command) => command !== null,
);

/** Splits a command line into arguments, and removes the double quotes around them. */
function splitArguments(line: string): string[] {
  return [...line.matchAll(/"([^"]*)"|(\S+)/g)].map((match) => match[1] ?? match[2] ?? "");
}

const collapse = (text: string) => text.replace(/\s+/g, " ");

/** Returns the text of `raft LINE --help`, where LINE is a command and perhaps a subcommand. */
function shortHelpOf(line: string): string {
  const [name, subcommand] = line.split(" ");
  return formatShortCommandHelp(
    "raft",
    commands.find((other) => other.name === name)!,
    subcommand,
  );
}

/** Checks that `help` fits two screens of 80 x 24, and that its examples are on the second. */
function expectShort(help: string): void {
  expect(help.split("\n").length).toBeLessThanOrEqual(46);
  expectReadable(help);
}

/** Checks that `help` fits 80 columns, and that a screen of 24 rows still shows its examples. */
function expectReadable(help: string): void {
  const rows = help.split("\n");
  expect(rows.filter((row) => row.length > 80)).toEqual([]);
  expect(rows.slice(-23).join("\n")).toMatch(/^Examples:\n {2}raft /m);
}

/** The title and the first command of each group, in the order of the help. */
const GROUPS = [
  "Everyday commands: up",
  "Learning Raft: ui",
  "Cluster management: members",
  "Data management: retention",
  "Tools: http",
];

function groupsOf(help: string): string[] {
  const groups = help.slice(0, help.indexOf("\nGuides")).matchAll(/^(\w.*):\n {2}(\S+)/gm);
  return [...groups].map(([, title, first]) => `${title}: ${first}`);
}

describe("raft --help", () => {
  const help = formatMainHelp("raft", "2.0.0", HELP_TOPICS);

  it("fits 80 columns, and has its examples on the last screen", () => expectReadable(help));

  it("groups the commands, with the everyday ones first and those for learning second", () => {
    expect(groupsOf(help)).toEqual(GROUPS);
  });

  it("lists every command and guide, and says where the rest is", () => {
    for (const { name } of commands) expect(help).toMatch(new RegExp(`^  ${name} `, "m"));
    expect(collapse(help)).toContain(HELP_TOPICS.join(", "));
    expect(help).toMatch(/'raft help <command>'[^]*'raft help --all'/);
  });
});

describe("raft help --all", () => {
  it("starts with the grouped commands and the guides within 80 columns", () => {
    const help = formatContents("./raft", "1.0.0", GUIDES);
    expect(help).toMatch(/^raft 1\.0\.0 - .*\n\nUsage: \.\/raft <command> \[options\]\n/);
    expect(groupsOf(help)).toEqual(GROUPS);
    const guides = help.slice(help.indexOf("Guides (./raft help <guide> [section]):"));
    for (const { name } of GUIDES) expect(guides).toMatch(new RegExp(`^  ${name} `, "m"));
    for (const line of help.split("\n")) expect(line.length).toBeLessThanOrEqual(80);
  });

  it("lists every environment variable and every exit code", () => {
    const help = formatVariablesAndExitCodes();
    for (const variable of Object.values(FLAG_VARIABLES)) expect(help).toContain(variable);
    for (const [code, meaning] of Object.entries(EXIT_MEANINGS))
      expect(collapse(help)).toContain(` ${code} ${meaning}`);
  });
});

describe.each(commands.map((command) => [command.name, command] as const))(
  "raft %s --help",
  (name, { args, positionals, subcommands }: ListedCommand) => {
    // The argument of `raft completion` is a shell, and not a subcommand.
    const words = name === "completion" ? [] : (positionals.choices ?? []);
    const lines = [name, ...words.map((word) => `${name} ${word}`)];

    it.each(lines)("is short, has the purpose, and says where the rest is: raft %s", (line) => {
      const help = shortHelpOf(line);
      expectShort(help);
      expect(help).toMatch(new RegExp(`^Usage: raft ${line}\\b.*\\n\\n.*[^:\\n]\\n`));
      expect(help.split("\n").at(-1)).toContain(`'raft help ${name}'`);
    });

    it("names every option and subcommand", () => {
      const help = shortHelpOf(name);
      for (const option of Object.keys(args)) expect(help).toMatch(new RegExp(`--${option}[,\\s]`));
      for (const word of words) expect(help).toMatch(new RegExp(`^  ${word} `, "m"));
      expect(subcommands ?? []).toHaveLength(words.length);
    });
  },
);

describe("the short help of a dangerous command", () => {
  it.each([
    ["wipe", "permanently deletes"],
    ["trim", "permanently deleted"],
    ["retention", "permanently deleted"],
    ["kv", "Permanently delete all keys"],
    ["kv clear", "permanently deletes all keys"],
    ["kv delete", "Delete all keys that start with"],
    ["restore", "Everything after the last restored entry is lost"],
    ["recover", "Everything after the last entry in the surviving node's log is lost"],
    ["recover", "split brain"],
    ["resume", "split brain"],
    ["bench", "appends real entries"],
  ])("of raft %s says: %s", (line, warning) => {
    expect(collapse(shortHelpOf(line))).toContain(warning);
  });
});

describe.each(commands.map((command) => [command.name, command] as const))(
  "raft help %s",
  (_name, command: ListedCommand) => {
    const help = formatCommandHelp("./raft", command);
    const paragraphs = [command.summary, ...(command.overview ?? []), ...(command.notes ?? [])];

    it("has every paragraph, example and description in full", () => {
      const descriptions = Object.values(command.args).map(({ description }) => description);
      const pairs = [command.examples, command.list?.items ?? [], command.json?.fields ?? []];
      for (const text of [...paragraphs, ...descriptions, ...pairs.flat(2)])
        expect(collapse(help)).toContain(collapse(text));
    });

    it("fits 80 columns and never breaks a quoted command across lines", () => {
      for (const line of help.split("\n")) {
        expect(line.length).toBeLessThanOrEqual(80);
        expect(line.replaceAll(/[^`]/g, "").length % 2, line).toBe(0);
      }
      const description = paragraphs.join(" ");
      const name = new RegExp(`\\braft (help|${COMMAND_NAMES.join("|")})\\b`);
      expect(description.replaceAll(/`[^`]*`/g, "")).not.toMatch(name);
    });

    it("lists all options, environment variables and exit codes of the command, and has an example", () => {
      for (const flag of Object.keys(command.args)) expect(help).toContain(`--${flag}`);
      for (const [flag, variable] of Object.entries(FLAG_VARIABLES))
        if (command.hasOptionVariables !== true)
          expect(help.includes(variable)).toBe(flag in command.args);
      for (const code of [0, 1, 2, ...command.exitCodes])
        expect(help).toMatch(new RegExp(`^ +${code}  `, "m"));
      expect(command.examples.length).toBeGreaterThan(0);
    });

    it('shows a default or the word "required" for every option that takes a value', () => {
      const [, options = ""] = /\nOptions:\n(.*?)\n\n/s.exec(help) ?? [];
      const rows = options
        .split(/\n(?= {2}(?:-\w, | {4})--)/)
        .map((row) => row.replace(/\s+/g, " "));
      expect(rows).toHaveLength(Object.keys(command.args).length + 1);
      for (const [index, { type }] of Object.values(command.args).entries())
        expect(/ \((default: \S.*|required.*)\)$/.test(rows[index] ?? ""), rows[index]).toBe(
          type === "string",
        );
    });

    it("mentions only options that exist", () => {
      const names = ["help", "version", ...commands.flatMap(({ args }) => Object.keys(args))];
      for (const name of help.match(/(?<=\s--)[a-z][a-z\d-]*/g) ?? [])
        expect(names).toContain(name);
    });

    it("mentions only commands that exist", () => {
      for (const [, name] of help.matchAll(/\.\/raft ([a-z-]+)/g))
        expect(COMMAND_NAMES).toContain(name);
    });

    it("shows only examples that the parser accepts", async () => {
      for (const [line] of command.examples) {
        const [name = "", ...rest] = splitArguments(line.split(/ \|\| | < /)[0] ?? "");
        const exampleCommand = await loadCommand(name);
        expect(exampleCommand?.name).toBe(command.name);
        expect(await parseLine(command, rest), line).toMatchObject({ type: "ok" });
      }
    });
  },
);

describe("the command reference of raft help --all", () => {
  const reference = formatReference("./raft", commands);
  const [shared = "", ...sections] = reference
    .split("\n\n\n")
    .map((text) => text.replace(/\s+/g, " "));

  it("describes every option of a command, in its section or among the shared options", () => {
    for (const [index, { args }] of commands.entries()) {
      const section = sections[index] ?? "";
      const sharedNames = /Shared: (.*?) Examples:/.exec(section)?.[1]?.split(", ") ?? [];
      for (const [name, { description }] of Object.entries(args))
        expect(sharedNames.includes(`--${name}`) ? shared : section).toContain(description);
    }
  });

  it.each([FLAGS.peers.description, "{cluster, bytes"])(
    "prints a shared text only once: %s",
    (text) => {
      expect([shared, ...sections].filter((section) => section.includes(text))).toHaveLength(1);
    },
  );
});

describe("command registry", () => {
  it('finds a command by its name, but does not mistake "toString" for a command', async () => {
    expect((await loadCommand("stop"))?.name).toBe("stop");
    expect(await loadCommand("toString")).toBe(null);
    expect(await loadCommand("constructor")).toBe(null);
  });

  it("uses each short option at most once per command, and reserves -h for help", () => {
    for (const command of commands) {
      const shortOptions = Object.values(command.args).flatMap(({ alias }) => alias ?? []);
      expect(new Set(shortOptions).size).toBe(shortOptions.length);
      expect(shortOptions).not.toContain("h");
    }
  });
});
