/**
 * Tests command-line parsing: strict checking of options, free text as arguments, and help flags.
 */

import { shellQuote } from "../../../src/base/text.ts";
import { describe, expect, it } from "vitest";
import type { CommandSyntax } from "../../../src/cli/args/syntax.ts";
import { COMMAND_NAMES } from "../../../src/cli/registry.ts";
import { lockCommand, onceCommand } from "../../../src/cli/commands/lock.ts";
import { logCommand } from "../../../src/cli/commands/log.ts";
import { sendCommand } from "../../../src/cli/commands/send.ts";
import {
  parseClusterName,
  parseHttpAddress,
  parseNodeId,
  parsePeers,
  parseVoters,
} from "../../../src/cli/args/values.ts";
import { ArgumentReader } from "../../../src/cli/args/argument-reader.ts";
import { parseDuration, parseTimeout, type Parsed } from "../../../src/base/parse.ts";
import { nearestWord } from "../../../src/cli/args/suggestions.ts";
import { logTailLines, withoutDetach } from "../../../src/cli/commands/up.ts";
import { parseLine } from "../../support/cli/cli-fixture.ts";

const choice: CommandSyntax = {
  name: "pick",
  args: {},
  positionals: { usage: "add | remove", min: 1, max: 2, choices: ["add", "remove"] },
};

async function problems(typed: readonly string[], command: CommandSyntax = sendCommand) {
  const parsed = await parseLine(command, typed);
  return parsed.type === "wrong" ? parsed.problems : [parsed.type];
}

async function reader(command: CommandSyntax, ...typed: string[]): Promise<ArgumentReader> {
  const parsed = await parseLine(command, typed);
  if (parsed.type !== "ok") throw new Error(JSON.stringify(parsed));
  return new ArgumentReader(parsed.args, {});
}

function notAnEntry(text: string): string {
  return `unknown option ${text}\nTo append an entry that starts with a dash, put "--" before it:\n    ./raft send -- ${text}`;
}

describe("command-line parser", () => {
  it.each([
    [["--timout", "5s", "x"], "unknown option --timout\nDid you mean '--timeout'?"],
    [["-timeout=5s", "x"], "unknown option -timeout\nDid you mean '--timeout'?"],
    [["--hello"], "unknown option --hello\nDid you mean '--help'?"],
    [["-x", "oi"], notAnEntry("-x")],
    [["-q-x", "oi"], notAnEntry("-q-x")],
    [["-hmm"], notAnEntry("-hmm")],
    // The parser library, citty, would accept the next three options: a negated option, a
    // camel-case spelling, and `_`, which is citty's name for the positional arguments.
    [["--no-quiet", "x"], notAnEntry("--no-quiet")],
    [["--ifLast=1", "x"], "unknown option --ifLast\nDid you mean '--if-last'?"],
    [["-_-"], notAnEntry("-_-")],
    [["--toString", "x"], notAnEntry("--toString")],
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
  ])("rejects the arguments %j with exactly one message", async (typed, problem) => {
    expect(await problems(typed)).toEqual([problem]);
  });

  it("reports all problems of a command line together", async () => {
    expect(await problems(["--timout", "--quiet=1", "x"])).toEqual([
      "unknown option --timout\nDid you mean '--timeout'?",
      "option --quiet does not take a value",
    ]);
    expect(await problems(["-n1", "--tail", "2", "extra", "--to"], logCommand)).toEqual([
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
  ])("rejects the invalid positional arguments %j", async (typed, problem) => {
    expect(await problems(typed, choice)).toEqual([problem]);
  });

  it("accepts negative numbers as entries, even between options, and preserves their order", async () => {
    const args = await reader(sendCommand, "-5", "a", "-q", "-.5", "--timeout", "-1", "-3 °C", "-");
    expect(args.positionals).toEqual(["-5", "a", "-.5", "-3 °C", "-"]);
    expect([args.isEnabled("quiet"), args.text("timeout")]).toEqual([true, "-1"]);
  });

  it("treats every argument after -- as an entry", async () => {
    const args = await reader(sendCommand, "a", "--", "--json", "--no-x", "--", "-h");
    expect([args.positionals, args.isEnabled("json")]).toEqual([
      ["a", "--json", "--no-x", "--", "-h"],
      false,
    ]);
  });

  it("rejects `raft once -- PROGRAM` instead of using the program's name as the missing key", async () => {
    const missing = ['missing KEY before "--"\nUsage:\n    ./raft once KEY -- COMMAND...'];
    expect(await problems(["--", "sh", "./job.sh"], onceCommand)).toEqual(missing);
    expect(await problems(["--json", "--", "sh"], onceCommand)).toEqual(missing);
    expect((await reader(onceCommand)).positionals).toEqual([]);
  });

  it.each([[[]], [["--"]]])(
    "passes the options that follow a program's name to that program (separator: %j)",
    async (dashes) => {
      const program = ["sh", "--no-wait", "--help", "-_", "--ttl", "9s", "--", "-v"];
      const args = await reader(lockCommand, "db", "--ttl", "6s", ...dashes, ...program);
      expect(args.positionals).toEqual(["db", ...program]);
      expect([args.text("ttl"), args.isEnabled("no-wait"), args.isEnabled("verbose")]).toEqual([
        "6s",
        false,
        false,
      ]);
    },
  );

  it("accepts --no-wait both before and after the name of the lock", async () => {
    expect((await reader(lockCommand, "--no-wait", "db", "sh")).isEnabled("no-wait")).toBe(true);
    expect((await reader(lockCommand, "db", "--no-wait", "--", "sh")).isEnabled("no-wait")).toBe(
      true,
    );
  });

  it.each([
    [["--help"], "help"],
    [["x", "-h"], "help"],
    [["--unknown", "-qh"], "help"],
    [["--request-id", "--help", "x"], "help"],
    [["--", "--help"], "ok"],
    [["try --help"], "ok"],
    [["--request-id=--help", "x"], "ok"],
  ])("recognizes a help flag only where it is an option (%j gives %s)", async (typed, type) => {
    expect((await parseLine(sendCommand, typed)).type).toBe(type);
  });

  it.each(["-fn5", "-fn 5", "-f -n5", "-n 5 -f", "--tail=5 --follow"])(
    "parses the combined or separate options in %s",
    async (line) => {
      const args = await reader(logCommand, ...line.split(" "));
      expect([args.text("tail"), args.isEnabled("follow"), args.positionals]).toEqual([
        "5",
        true,
        [],
      ]);
    },
  );
});

describe("nearestWord", () => {
  it.each([
    ["stauts", "status"],
    ["sned", "send"],
    ["lgo", "log"],
    ["member", "members"],
    ["trans", "transfer-leader"],
    ["vers", "version"],
    ["banana", null],
    ["x", null],
  ])("maps the misspelled command %s to %s", (typed, word) =>
    expect(nearestWord(typed, COMMAND_NAMES)).toBe(word),
  );
});

describe("option values", () => {
  const cases: readonly (readonly [(text: string) => Parsed<unknown>, string, unknown])[] = [
    [parseDuration, "500ms", 500],
    [parseDuration, "5s", 5_000],
    [parseDuration, "1.5s", 1_500],
    [parseDuration, "250", 250],
    [parseDuration, "0", null],
    [parseDuration, "5m", null],
    [parseDuration, "-1s", null],
    [parseDuration, "", null],
    [parseDuration, "99999999s", null],
    [parseNodeId, "1", 1],
    [parseNodeId, "999", 999],
    [parseNodeId, "0", null],
    [parseNodeId, "1000", null],
    [parseNodeId, "abc", null],
    [parseNodeId, "1.5", null],
    [parseNodeId, "+1", null],
    [parseClusterName, "g4", "g4"],
    [parseClusterName, "a.b_c-D", "a.b_c-D"],
    [parseClusterName, ".hidden", null],
    [parseClusterName, "a".repeat(33), null],
    [parseClusterName, "../etc", null],
    [parseClusterName, "", null],
    [parseVoters, "5,1,2", [1, 2, 5]],
    [parseVoters, "1,1", null],
    [parseVoters, "1,,2", null],
    [parseVoters, Array.from({ length: 17 }, (_, at) => at + 1).join(), null],
    [
      parsePeers,
      "10.0.0.7,lab-08:7402, 3=lab-09:7403",
      ["10.0.0.7", "lab-08:7402", "3=lab-09:7403"],
    ],
    [parsePeers, "", []],
    [parsePeers, "fe80::1", null],
    [parsePeers, "host:99999", null],
    [parsePeers, "0=host", null],
    [parseHttpAddress, "8080", { host: "127.0.0.1", port: 8_080 }],
    [parseHttpAddress, "0.0.0.0:8080", { host: "0.0.0.0", port: 8_080 }],
    [parseHttpAddress, ":8080", null],
    [parseHttpAddress, "80x", null],
  ];
  it.each(cases)(
    "parses a valid value and rejects an invalid one (case %#: %o with %s)",
    (parse, typed, value) => {
      const parsed = parse(typed);
      expect(parsed.ok ? parsed.value : null).toEqual(value);
    },
  );

  it("prefers the option to the environment variable, and treats an empty variable as unset", () => {
    const read = (args: object, environment: object): number =>
      new ArgumentReader({ ...args }, { ...environment }).read("timeout", parseDuration, 2_000);
    expect(read({ timeout: "1s" }, { RAFT_TIMEOUT: "9s" })).toBe(1_000);
    expect(read({}, { RAFT_TIMEOUT: "9s" })).toBe(9_000);
    expect(read({}, { RAFT_TIMEOUT: "" })).toBe(2_000);
    expect(read({}, {})).toBe(2_000);
  });

  it("rejects a very short timeout without a unit, because the user probably meant seconds", () => {
    expect(parseTimeout("5")).toEqual({
      ok: false,
      rule: "add a unit, either 5s for seconds or 5ms for milliseconds",
    });
    expect(["5ms", "5s", "500"].map((text) => parseTimeout(text))).toEqual(
      [5, 5_000, 500].map((value) => ({ ok: true, value })),
    );
  });
});

describe("shellQuote", () => {
  it.each<[string, string, string?]>([
    ["oi", "oi"],
    ["-5 graus", '"-5 graus"'],
    ["", '""'],
    ["$HOME", "'$HOME'"],
    ["it's", '"it\'s"'],
    [".\\raft.exe", ".\\raft.exe", "win32"],
    ["C:\\users\\ana\\5.log", "C:\\users\\ana\\5.log", "win32"],
    ["C:\\my lab\\", '"C:\\my lab\\\\"', "win32"],
    ["it's", '"it\'s"', "win32"],
    ['say "hi"', '"say ""hi"""', "win32"],
    // PowerShell would split the unquoted text into three arguments.
    ["1,2,3", '"1,2,3"', "win32"],
  ])("quotes %s as %s (platform: %s)", (word, quoted, platform) =>
    expect(shellQuote(word, platform)).toBe(quoted),
  );

  it("returns the last 30 lines of a node's output, with control characters escaped", () => {
    const log = Array.from({ length: 38 }, (_, at) => `line ${at}\n`).join("") + "\u001b[2J\n";
    const words = logTailLines(new TextEncoder().encode(log));
    expect([words.length, words[0], words.at(-1)]).toEqual([30, "line 9", "\\x1b[2J"]);
    expect(logTailLines(new Uint8Array())).toEqual([]);
  });

  it("removes -d and --detach from the arguments for the background process", () => {
    expect(withoutDetach(["up", "--id", "1", "-d"])).toEqual(["up", "--id", "1"]);
    expect(withoutDetach(["up", "-vd", "--id=1", "--detach"])).toEqual(["up", "-v", "--id=1"]);
  });
});
