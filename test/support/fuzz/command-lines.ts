/**
 * Generates random command lines from the real commands and flags, with typos and unusual values.
 */

import * as fc from "fast-check";
import type { RaftCommand } from "../../../src/cli/command.ts";
import { COMMAND_NAMES, loadCommand } from "../../../src/main/registry.ts";

const VALUES = [
  ..."1 2 3 0 -1 999 1000 007 1e3 1.5 NaN Infinity 5s 500ms 0ms 5S 24h 86400s 10% 0.1".split(" "),
  ..."100.1% 1,2,5 1,,2 1,1 , raft g4 a/b .. .x 10.0.0.1 10.0.0.1:7401 2=lab-08:7402".split(" "),
  ..."host:99999 = a=b=c : [::1]:80 - -- true leader add promote new show".split(" "),
  ...["%s%n", "", " ", "olá, mundo", "\u001b[31m", "a\nb", "\ud800", "'\"$`\\"],
  ..."16 17 65535 65536 4294967296 9007199254740991 9007199254740992 RAFT __proto__".split(" "),
  ...["x".repeat(32), "é".repeat(32), `${"é".repeat(32)}x`],
  ...["9".repeat(40), "x".repeat(33), "é".repeat(200), "x".repeat(5_000)],
];

const argumentValue = fc.oneof(
  { weight: 3, arbitrary: fc.constantFrom(...VALUES) },
  { weight: 1, arbitrary: fc.string({ unit: "binary", maxLength: 12 }) },
);

const loaded = await Promise.all(COMMAND_NAMES.map(loadCommand));
/** Every command of the `raft` executable. */
export const commands = loaded.filter((command) => command !== null);

interface CommandLine {
  readonly command: RaftCommand;
  readonly argv: readonly string[];
}

/**
 * Returns a generator of command lines, each with up to eight arguments for one of `candidates`.
 */
export function commandLines(candidates: readonly RaftCommand[]): fc.Arbitrary<CommandLine> {
  return fc.constantFrom(...candidates).chain((command) => {
    const declaredFlags = Object.entries(command.args).flatMap(([name, { alias }]) => {
      return alias === undefined ? [`--${name}`] : [`--${name}`, `-${alias}`];
    });
    const validFlag = fc.constantFrom("--json", "--help", ...declaredFlags);
    const flag = fc.oneof(
      { weight: 7, arbitrary: validFlag },
      { weight: 1, arbitrary: mistyped(validFlag) },
    );
    const flagWithValue = fc.tuple(flag, fc.constantFrom("=", ""), argumentValue);
    const argument = fc.oneof(
      argumentValue,
      flag,
      flagWithValue.map((parts) => parts.join("")),
    );
    return fc.record({
      command: fc.constant(command),
      argv: fc.array(argument, { maxLength: 8 }),
    });
  });
}

/**
 * Adds a typo to each generated flag: one character is dropped, repeated, replaced or swapped with
 * the next.
 */
function mistyped(flags: fc.Arbitrary<string>): fc.Arbitrary<string> {
  return fc.tuple(flags, fc.nat(), fc.nat(3)).map(([argument, position, typo]) => {
    const index = position % argument.length;
    const [before, letter, after] = [
      argument.slice(0, index),
      argument[index]!,
      argument.slice(index + 1),
    ];
    const replacements = ["", letter + letter, "q", after.slice(0, 1) + letter];
    return before + replacements[typo]! + (typo === 3 ? after.slice(1) : after);
  });
}
