/** The types with which a command declares the command lines that it accepts. */

import type { FlagDefinitions } from "./options.ts";

/** The positional arguments that a command accepts. */
export interface PositionalSyntax {
  /** The positional arguments as the usage line shows them, such as "ENTRY... | -". */
  readonly usage: string;
  readonly min: number;
  readonly max: number;
  /** The allowed values of the first argument, which is usually a subcommand. */
  readonly choices?: readonly string[];
  /** Returns what the user probably meant by an unexpected argument, or null. */
  readonly suggestFor?: (argument: string) => string | null;
  /** True if an argument such as -5 is a value instead of an option. Implied by `freeText`. */
  readonly acceptsNegativeNumbers?: boolean;
  /** A sentence for the error about an unknown option, which may have been meant as an argument. */
  readonly dashAdvice?: string;
  /** Settings for a command whose arguments are log entries, which may be any text. */
  readonly freeText?: {
    /**
     * The name of the option that can supply the entry instead of the arguments, such as "file".
     */
    readonly alternativeOption: string;
    /** A sentence that is added to the error if there are no arguments. */
    readonly missingAdvice: string;
  };
  /**
   * The placeholder for the first argument, such as "KEY", if the second argument is a program to
   * run. All later arguments then belong to that program, with or without `--`.
   */
  readonly programAfter?: string;
}

/** The part of a command's declaration that determines which command lines are valid. */
export interface CommandSyntax {
  readonly name: string;
  readonly args: FlagDefinitions;
  readonly positionals: PositionalSyntax;
}
