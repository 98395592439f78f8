/** The types with which a command declares the command lines that it accepts. */

import type { FlagDefinition } from "./options.ts";

/** The positional arguments that a command accepts. */
export interface PositionalSyntax {
  /** The arguments as the usage line shows them: "ENTRY... | -". */
  readonly usage: string;
  readonly min: number;
  readonly max: number;
  /** The allowed values of the first argument, which is usually a subcommand. */
  readonly choices?: readonly string[];
  /** Returns what the user probably meant by an unexpected argument, or null. */
  readonly suggestFor?: (argument: string) => string | null;
  /** Present if the arguments are log entries, which may be any text. */
  readonly freeText?: {
    /** The option that replaces all arguments. */
    readonly alternativeOption: string;
    /** A sentence that is added to the error if there are no arguments. */
    readonly missingAdvice: string;
  };
  /** The name of the first argument ("KEY") if the second one is a program to run. Everything from
   *  the program on belongs to the program, with or without `--`. */
  readonly programAfter?: string;
}

/** The part of a command's declaration that determines which command lines are valid. */
export interface CommandSyntax {
  readonly name: string;
  readonly args: Readonly<Record<string, FlagDefinition>>;
  readonly positionals: PositionalSyntax;
}
