/**
 * Tests command-line parsing: strict checking of options, free text as arguments, and help flags.
 */

import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import { backupCommand } from "../../../../src/backup/commands/backup.ts";
import { lockCommand } from "../../../../src/lock/commands/lock.ts";
import { logCommand } from "../../../../src/cli/commands/log.ts";
import { sendCommand } from "../../../../src/cli/commands/send.ts";
import { upCommand } from "../../../../src/cli/commands/up.ts";
import { checkOutputFile } from "../../../../src/cli/host/user-file.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { parseLine, runCommand } from "../../../support/cli/run-command.ts";
import { defineRaftCommand, type RaftCommand } from "../../../../src/cli/command.ts";

const PICK_COMMAND = defineRaftCommand({
  name: "pick",
  args: {},
  positionals: { usage: "add | remove", min: 1, max: 2, choices: ["add", "remove"] },
  examples: [],
  exitCodes: [],
  run: async () => 0,
});

async function problemsOf(argv: readonly string[], command: RaftCommand = sendCommand) {
  const parsed = await parseLine(command, argv);
  return parsed.type === "invalid" ? parsed.problems : [parsed.type];
}

async function parseArguments(
  command: RaftCommand,
  ...argv: string[]
): Promise<ArgumentReader<string>> {
  const parsed = await parseLine(command, argv);
  if (parsed.type !== "ok") throw new Error(JSON.stringify(parsed));
  return new ArgumentReader(parsed.args, {});
}

function unknownOptionMessage(text: string): string {
  return `unknown option ${text}\nTo append an entry that starts with a dash, put "--" before it: -- ${text}`;
}

describe("command-line parser", () => {
  it.each([
    ["--peers a:1 b:2", "To give --peers several values, separate them with commas"],
    ["--peers=a, b, c --id 1", "To give --peers several values"],
    ["--id 2 --voters 1 2 3", "To give --voters several values"],
    ["--peers a --cluster lab 2", "Did you mean '--id 2'?"],
  ])("mentions commas only for an extra argument after a list: up %s", async (line, hint) => {
    expect(await problemsOf(line.split(" "), upCommand)).toEqual([expect.stringContaining(hint)]);
  });

  it.each([
    [["--timout", "5s", "x"], "unknown option --timout\nDid you mean '--timeout'?"],
    [["-timeout=5s", "x"], "unknown option -timeout\nDid you mean '--timeout'?"],
    [["--hello"], "unknown option --hello\nDid you mean '--help'?"],
    [["-x", "hi"], unknownOptionMessage("-x")],
    [["-q-x", "hi"], unknownOptionMessage("-q-x")],
    [["-hmm"], unknownOptionMessage("-hmm")],
    // The parser library, citty, would accept the next three options: a negated option, a
    // camel-case spelling, and `_`, which is citty's name for the positional arguments.
    [["--no-quiet", "x"], unknownOptionMessage("--no-quiet")],
    [["--ifLast=1", "x"], "unknown option --ifLast\nDid you mean '--if-last'?"],
    [["-_-"], unknownOptionMessage("-_-")],
    [["--toString", "x"], unknownOptionMessage("--toString")],
    [["x", "--timeout"], "option --timeout requires a value: --timeout TIME"],
    [["x", "--timeout", "--quiet"], "option --timeout requires a value: --timeout TIME"],
    [["x", "--timeout", "--no-_"], "option --timeout requires a value: --timeout TIME"],
    [["x", "--quiet=yes"], "option --quiet does not take a value"],
    [["x", "--timeout", "5s", "--timeout=6s"], "option --timeout is given more than once"],
    [
      ["--file", "x.txt", "hi"],
      'cannot use --file together with an entry on the command line ("hi")',
    ],
    [
      [],
      expect.stringContaining(
        "no entry to append\nUsage:\n    ./raft send ENTRY... | - | --file FILE\n",
      ),
    ],
  ])("reports exactly one error for a command line with one mistake: %j", async (argv, problem) => {
    expect(await problemsOf(argv)).toEqual([problem]);
  });

  it("reports all problems of a command line together", async () => {
    expect(await problemsOf(["--timout", "--quiet=1", "x"])).toEqual([
      "unknown option --timout\nDid you mean '--timeout'?",
      "option --quiet does not take a value",
    ]);
    expect(await problemsOf(["-n1", "--tail", "2", "extra", "--to"], logCommand)).toEqual([
      "option --tail is given more than once",
      "option --to requires a value: --to INDEX",
      'unexpected argument "extra"',
    ]);
  });

  it.each([
    [[], "missing argument\nUsage:\n    ./raft pick add | remove"],
    [["add", "4", "5"], 'unexpected argument "5"'],
    [["add", "-5"], "unknown option -5"],
    [["ad", "4"], "unknown subcommand \"ad\" for './raft pick'\nDid you mean './raft pick add'?"],
    [["toString"], "unknown subcommand \"toString\" for './raft pick'\nExpected add or remove."],
  ])("rejects the invalid positional arguments %j", async (argv, problem) => {
    expect(await problemsOf(argv, PICK_COMMAND)).toEqual([problem]);
  });

  it("accepts negative numbers as entries, even between options, and preserves their order", async () => {
    const args = await parseArguments(
      sendCommand,
      "-5",
      "a",
      "-q",
      "-.5",
      "--timeout",
      "-1",
      "-3 °C",
      "-",
    );
    expect(args.positionals).toEqual(["-5", "a", "-.5", "-3 °C", "-"]);
    expect([args.isEnabled("quiet"), args.text("timeout")]).toEqual([true, "-1"]);
  });

  it("treats every argument after -- as an entry", async () => {
    const args = await parseArguments(sendCommand, "a", "--", "--json", "--no-x", "--", "-h");
    expect([args.positionals, args.isEnabled("json")]).toEqual([
      ["a", "--json", "--no-x", "--", "-h"],
      false,
    ]);
  });

  it("reports that the NAME argument is missing in `raft lock -- PROGRAM`", async () => {
    const missing = ['missing NAME before "--"\nUsage:\n    ./raft lock NAME -- COMMAND...'];
    expect(await problemsOf(["--", "sh", "./job.sh"], lockCommand)).toEqual(missing);
    expect(await problemsOf(["--json", "--", "sh"], lockCommand)).toEqual(missing);
    expect((await parseArguments(lockCommand)).positionals).toEqual([]);
  });

  it.each([[[]], [["--"]]])(
    "leaves options unparsed if they follow the name of the program to run (separator: %j)",
    async (separator) => {
      const program = ["sh", "--no-wait", "--help", "-_", "--ttl", "9s", "--", "-v"];
      const args = await parseArguments(lockCommand, "db", "--ttl", "6s", ...separator, ...program);
      expect(args.positionals).toEqual(["db", ...program]);
      expect([args.text("ttl"), args.isEnabled("no-wait"), args.isEnabled("verbose")]).toEqual([
        "6s",
        false,
        false,
      ]);
    },
  );

  it("accepts --no-wait both before and after the name of the lock", async () => {
    expect((await parseArguments(lockCommand, "--no-wait", "db", "sh")).isEnabled("no-wait")).toBe(
      true,
    );
    expect(
      (await parseArguments(lockCommand, "db", "--no-wait", "--", "sh")).isEnabled("no-wait"),
    ).toBe(true);
  });

  it.each([
    [["--help"], "help"],
    [["x", "-h"], "help"],
    [["--unknown", "-qh"], "help"],
    [["--request-id", "--help", "x"], "help"],
    [["--", "--help"], "ok"],
    [["try --help"], "ok"],
    [["--request-id=--help", "x"], "ok"],
  ])(
    "shows help only if --help or -h is given as a flag, not as data (arguments: %j, result: %s)",
    async (argv, type) => {
      expect((await parseLine(sendCommand, argv)).type).toBe(type);
    },
  );

  it.each(["-fn5", "-fn 5", "-f -n5", "-n 5 -f", "--tail=5 --follow"])(
    "accepts options whether they are combined or written separately: %s",
    async (line) => {
      const args = await parseArguments(logCommand, ...line.split(" "));
      expect([args.text("tail"), args.isEnabled("follow"), args.positionals]).toEqual([
        "5",
        true,
        [],
      ]);
    },
  );
});

describe("a dash that a user has pasted or misplaced", () => {
  it.each<[string, RaftCommand]>([
    ["—cluster a", sendCommand],
    ["x —cluster=a", sendCommand],
    ["–q x", sendCommand],
    ["x -–if‑last 1", sendCommand],
    ["--id 1 --data-dir —verbose", upCommand],
    ["job –ttl 5s true", lockCommand],
    ["x –-clustre", sendCommand],
    ["x ––clustre=a", sendCommand],
    ["–– x", sendCommand],
    ["job –- true", lockCommand],
  ])("is refused in place of the hyphens of an option: %s", async (line, command) => {
    const problems = await problemsOf(line.split(" "), command);
    expect(problems).toEqual([expect.stringContaining("typographic dash")]);
  });

  it.each<[string[], RaftCommand]>([
    [["—from Anna", "—cluster a", "—Anna", "—"], sendCommand],
    [["——", "——Anna", "–Anna", "–– Anna", "–––"], sendCommand],
    [["--", "—cluster"], sendCommand],
    [["job", "echo", "—cluster"], lockCommand],
  ])("stays in the arguments %j", async (argv, command) => {
    const { positionals } = await parseArguments(command, ...argv);
    expect(positionals).toEqual(argv.filter((text) => text !== "--"));
  });

  it.each(["--data-dir -", "--key-file=-"])("does not become a path in %s", async (line) => {
    const problems = await problemsOf(line.split(" "), upCommand);
    expect(problems).toEqual([expect.stringContaining("cannot use standard input or output")]);
  });

  it("does not become the directory of a backup", async () => {
    const context = fakeCommandContext(fakeHost(), ["backup", "-"], []);
    await expect(runCommand(backupCommand, { _: ["-"] }, context)).rejects.toThrow(
      "cannot back up to standard output",
    );
  });
});

describe("an argument from a script with Windows line ends", () => {
  it("does not become another request ID", async () => {
    const context = fakeCommandContext(fakeHost(), ["send"], []);
    const running = runCommand(sendCommand, { _: ["x"], "request-id": "a\r" }, context);
    await expect(running).rejects.toThrow("carriage return");
  });

  it("does not become another output file", () => {
    const path = join(temporaryDirectory("output"), "a.html\r");
    expect(() => checkOutputFile("the HTML file", path)).toThrow("carriage return");
  });
});
