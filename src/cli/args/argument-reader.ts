/** Gives a command validated access to its options and positional arguments. */

import { DISCOVERY_PORT } from "../../base/hosts.ts";
import { type Parsed, parseInteger, parseSwitch } from "../../base/parse.ts";
import { quoted } from "../../base/text.ts";
import type { HostEnvironment } from "../../client/lookup/paths.ts";
import {
  formatVariable,
  isLoopbackOnly,
  isOffValue,
  MULTICAST_PORT_VARIABLE,
  OPTIONS_WITH_VARIABLES,
  readVariable,
  variableOf,
} from "../../client/lookup/variables.ts";
import { UsageError } from "../exit-codes.ts";
import { FLAG_VARIABLES } from "./options.ts";

/** The result of citty's parser: options by name, and positional arguments in `_`. */
export type ParsedArguments = Readonly<Record<string, unknown>> & {
  readonly _?: readonly string[];
};

/** Separates the values of a repeatable option. No argument can contain this character. */
export const VALUE_SEPARATOR = "\0";

/** The unparsed value of an option, and the words with which an error message refers to it. */
interface OptionText {
  readonly text: string;
  readonly label: string;
}

/**
 * Reads and validates a command's options and positional arguments. An option that is not on the
 * command line is taken from its environment variable, if it has one. The value "off" unsets
 * such an option, except `--cluster`, for which it is a valid name.
 *
 * An invalid value does not throw immediately. It is added to `problems`, so that {@link
 * throwIfInvalid} can report all mistakes together.
 *
 * @typeParam Name - The options that may be read. A command's reader has those that it declares. A
 *   helper names those that it reads, and so accepts only the readers that have them all.
 */
export class ArgumentReader<in Name extends string> {
  readonly positionals: readonly string[];
  /** The error messages for the invalid values found so far. A command may add its own. */
  readonly problems: string[] = [];
  readonly #arguments: ParsedArguments;
  readonly #environment: Readonly<Record<string, string | undefined>>;
  readonly #envFile: HostEnvironment["envFile"];
  /** The options that {@link with} has set. */
  #overrides: ReadonlyMap<string, OptionText> = new Map();

  constructor(
    parsedArguments: ParsedArguments,
    environment: Readonly<Record<string, string | undefined>>,
    envFile?: HostEnvironment["envFile"],
  ) {
    this.positionals = parsedArguments._ ?? [];
    // Copy the object, because citty returns a slow proxy that tries every spelling of a name on
    // each access.
    this.#arguments = { ...parsedArguments };
    this.#environment = environment;
    this.#envFile = envFile;
  }

  /**
   * Returns a copy in which an option has the value `text`, as if it were on the command line.
   *
   * @param source - The origin of the value, for error messages.
   */
  with(name: Name, text: string, source: string): ArgumentReader<Name> {
    const copy = new ArgumentReader<Name>(this.#arguments, this.#environment, this.#envFile);
    const label = formatValueLabel(text, source);
    copy.#overrides = new Map([...this.#overrides, [name, { text, label }]]);
    copy.problems.push(...this.problems);
    return copy;
  }

  /**
   * Returns this reader, and allows it to read options that the command does not declare, for a
   * helper that also serves other commands. Such an option is unset, unless it has an environment
   * variable in `FLAG_VARIABLES`.
   */
  including<Other extends string>(
    ..._names: readonly Other[]
  ): ArgumentReader<Name | NoInfer<Other>> {
    return this as unknown as ArgumentReader<Name | Other>;
  }

  /** Returns a copy that has found no problems yet. */
  withoutProblems(): ArgumentReader<Name> {
    const copy = new ArgumentReader<Name>(this.#arguments, this.#environment, this.#envFile);
    copy.#overrides = this.#overrides;
    return copy;
  }

  /**
   * Reports whether the option is on the command line, as opposed to in the environment or unset.
   */
  isSpecified(name: Name): boolean {
    return !this.isOff(name) && (this.#overrides.has(name) || this.isOnCommandLine(name));
  }

  /**
   * Reports whether the user has typed the option, even as "off". Values from {@link with} do not
   * count.
   */
  isOnCommandLine(name: Name): boolean {
    return typeof this.#arguments[name] === "string" || this.#arguments[name] === true;
  }

  /** Reports whether the option is unset because it, or its variable, has the value "off". */
  isOff(name: Name): boolean {
    if (!OPTIONS_WITH_VARIABLES.includes(name)) return false;
    return isOffValue(variableOf(name), this.#findSource(name)?.text ?? "");
  }

  /** Reports whether a boolean option is on the command line, or has a value such as "on". */
  isEnabled(name: Name): boolean {
    return this.read(name, parseSwitch, this.#arguments[name] === true);
  }

  /**
   * Returns the unparsed value of an option or of its environment variable, or null if neither is
   * set. An empty variable counts as unset.
   */
  text(name: Name): string | null {
    return this.#lookUp(name)?.text ?? null;
  }

  /** Returns the parsed value of an option, or `fallback` if the option is unset or invalid. */
  read<T, D>(name: Name, parse: (text: string) => Parsed<T>, fallback: D): T | D {
    const source = this.#lookUp(name);
    return source === null ? fallback : this.#parse(source.text, source.label, parse, fallback);
  }

  /** Returns the valid values of a repeatable option, in the order of the command line. */
  readAll<T>(name: Name, parse: (text: string) => Parsed<T>): T[] {
    const texts = this.text(name)?.split(VALUE_SEPARATOR) ?? [];
    return texts
      .map((text) => this.#parse(text, formatValueLabel(text, `--${name}`), parse, null))
      .filter((value) => value !== null);
  }

  /**
   * Returns the value of an option as an integer from `min` to `max`, or null if the option is
   * unset or invalid.
   *
   * @param description - The kind of value for the error message, such as "a port".
   */
  readInteger(name: Name, description: string, min: number, max: number): number | null {
    return this.read(name, (text) => parseInteger(text, description, min, max), null);
  }

  /** Parses a positional argument. Returns null if the argument is missing or invalid. */
  readPositional<T>(text: string | undefined, parse: (text: string) => Parsed<T>): T | null {
    return text === undefined ? null : this.#parse(text, `argument ${quoted(text)}`, parse, null);
  }

  /** Returns the discovery port, which RAFT_MULTICAST_PORT can override. */
  multicastPort(): number {
    const text = readVariable(this.#environment, MULTICAST_PORT_VARIABLE);
    const parse = (port: string): Parsed<number> => parseInteger(port, "a port", 1, 65_535);
    if (text === "") return DISCOVERY_PORT;
    return this.#parse(
      text,
      formatValueLabel(text, formatVariable(MULTICAST_PORT_VARIABLE, this.#envFile)),
      parse,
      DISCOVERY_PORT,
    );
  }

  /** Reports whether RAFT_LOOPBACK restricts all traffic to this machine. */
  loopbackOnly(): boolean {
    return isLoopbackOnly(this.#environment);
  }

  /**
   * Ends the command if any argument that was read so far is invalid.
   *
   * @throws {UsageError} With all messages in `problems`.
   */
  throwIfInvalid(): void {
    // Reject an empty --data-dir, which would mean the working directory. The likely cause is an
    // unset shell variable.
    if (this.#findSource("data-dir")?.text === "")
      this.problems.push("option --data-dir requires a directory, but its value is empty");
    if (this.problems.length > 0) throw new UsageError([...new Set(this.problems)]);
  }

  #parse<T, D>(
    text: string,
    label: string,
    parse: (text: string) => Parsed<T>,
    fallback: D,
  ): T | D {
    const parsed = parse(text);
    if (parsed.ok) return parsed.value;
    this.problems.push(`invalid ${label}: ${parsed.rule}`);
    return fallback;
  }

  #lookUp(name: Name): OptionText | null {
    return this.isOff(name) ? null : this.#findSource(name);
  }

  #findSource(name: string): OptionText | null {
    const override = this.#overrides.get(name);
    if (override !== undefined) return override;
    const parsedArguments = this.#arguments[name];
    if (typeof parsedArguments === "string")
      return { text: parsedArguments, label: formatValueLabel(parsedArguments, `--${name}`) };
    const variable = FLAG_VARIABLES[name];
    const text = variable === undefined ? undefined : this.#environment[variable];
    return text === undefined || text === ""
      ? null
      : { text, label: formatValueLabel(text, formatVariable(variable!, this.#envFile)) };
  }
}

function formatValueLabel(text: string, source: string): string {
  return `value ${quoted(text)} for ${source}`;
}
