/**
 * Tests the "Did you mean" suggestions. A suggestion must be valid, and must be offered only for
 * invalid input.
 */

import { describe, expect, it } from "vitest";
import {
  COMMAND_GUESSES,
  OPTION_GUESSES,
  suggestCommand,
} from "../../../../src/cli/args/suggestions.ts";
import { nearestWord } from "../../../../src/base/nearest-word.ts";
import { GUIDE_NAMES } from "../../../../src/main/help/guides.ts";
import { loadAllCommands, loadCommand, COMMAND_NAMES } from "../../../../src/main/registry.ts";
import { parseLine } from "../../../support/cli/run-command.ts";

async function isAccepted(line: string): Promise<boolean> {
  const [name = "", ...rest] = line.split(" ");
  if (name === "help") return rest.every((topic) => GUIDE_NAMES.includes(topic));
  const command = await loadCommand(name);
  return command !== null && (await parseLine(command, rest)).type === "ok";
}

describe('"Did you mean" suggestions', () => {
  it.each(Object.entries(COMMAND_GUESSES))(
    "map invalid command lines to a valid command (suggestion: %s)",
    async (line, inputs) => {
      expect(await isAccepted(line)).toBe(true);
      for (const input of inputs.split(", ")) expect(await isAccepted(input), input).toBe(false);
    },
  );

  it("name only options that exist", async () => {
    const names = (await loadAllCommands()).flatMap(({ args }) => Object.keys(args));
    expect(Object.keys(OPTION_GUESSES).filter((name) => !names.includes(name))).toEqual([]);
  });

  it.each([
    ["run", "up --id N", "lock NAME -- COMMAND"],
    ["serve", "up --id N", "http PORT"],
    ["init", "up --id N", "up --local 3"],
    ["down", "stop"],
    ["append", "send ENTRY"],
    ["write", "send ENTRY"],
    ["read", "log"],
    ["LOGS", "log"],
    ["health", "status --check"],
    ["member", "members list"],
    ["join", "up --id N", "members add ID"],
    ["snapshot restore x", "restore DIR --id N", "kv import FILE"],
    ["constructor"],
  ])(
    "offer the equivalent raft commands for an unknown command (input: %s)",
    (input, ...expected) => {
      expect(suggestCommand(input.split(" "), COMMAND_NAMES)).toEqual(expected);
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
  ])("finds the command that the user probably meant (input: %s, result: %s)", (input, word) =>
    expect(nearestWord(input, COMMAND_NAMES)).toBe(word),
  );
});
