/** Gives a command validated access to its options and positional arguments. */

import { DISCOVERY_PORT } from "../../base/hosts.ts";
import { type Parsed, parseInteger, quoted } from "../../base/text.ts";
import { UsageError } from "../exit-codes.ts";
import { FLAGS, FLAG_VARIABLES, MULTICAST_PORT_VARIABLE, LOOPBACK_VARIABLE } from "./options.ts";

/** The result of citty's parser: options by name, and positional arguments in `_`. */
export type ParsedArguments = Readonly<Record<string, unknown>> & {
  readonly _?: readonly string[];
};

/** What a command was told: its words, and values from its flags, then from the environment. Keeps
 *  every problem. */
export class ArgumentReader {
  readonly positionals: readonly string[];
  readonly problems: string[] = [];
  readonly #arguments: ParsedArguments;
  readonly #environment: Readonly<Record<string, string | undefined>>;

  constructor(typed: ParsedArguments, environment: Readonly<Record<string, string | undefined>>) {
    this.positionals = typed._ ?? [];
    // citty returns a proxy that tries every spelling of a name on each access, which is slow.
    this.#arguments = { ...typed };
    this.#environment = environment;
  }

  /** True when the flag itself was typed. */
  isSpecified(name: keyof typeof FLAGS): boolean {
    return this.isEnabled(name) || typeof this.#arguments[name] === "string";
  }

  isEnabled(name: keyof typeof FLAGS): boolean {
    // citty reads --no-wait as the negation of --wait.
    if (name === "no-wait") return this.#arguments["wait"] === false;
    return this.#arguments[name] === true;
  }

  /** The text of a flag or of its environment variable (an empty variable counts as unset). */
  text(name: keyof typeof FLAGS): string | null {
    return this.#lookUp(name)?.text ?? null;
  }

  /** The checked value, or `fallback` when nothing was given or what was given is a problem. */
  read<T, D>(name: keyof typeof FLAGS, parse: (text: string) => Parsed<T>, fallback: D): T | D {
    const source = this.#lookUp(name);
    return source === null ? fallback : this.#parse(source.text, source.label, parse, fallback);
  }

  /** The same of a whole number; null: nothing, or a problem. */
  readInteger(
    name: keyof typeof FLAGS,
    description: string,
    min: number,
    max: number,
  ): number | null {
    return this.read(name, (text) => parseInteger(text, description, min, max), null);
  }

  /** The same of a word. */
  readPositional<T>(text: string | undefined, parse: (text: string) => Parsed<T>): T | null {
    return text === undefined ? null : this.#parse(text, `argument ${quoted(text)}`, parse, null);
  }

  multicastPort(): number {
    const text = this.#environment[MULTICAST_PORT_VARIABLE] ?? "";
    const parse = (port: string): Parsed<number> => parseInteger(port, "a port", 1, 65_535);
    if (text === "") return DISCOVERY_PORT;
    return this.#parse(
      text,
      formatValueLabel(text, MULTICAST_PORT_VARIABLE),
      parse,
      DISCOVERY_PORT,
    );
  }

  loopbackOnly(): boolean {
    return this.#environment[LOOPBACK_VARIABLE] === "1";
  }

  /** Throws one UsageError with all problems, if there is any. */
  throwIfInvalid(): void {
    // It would be the working directory: nobody means that by a variable that is not set.
    if (this.text("data-dir") === "")
      this.problems.push("option --data-dir requires a directory, but its value is empty");
    if (this.problems.length > 0) throw new UsageError(this.problems);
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

  #lookUp(name: keyof typeof FLAGS): { readonly text: string; readonly label: string } | null {
    const typed = this.#arguments[name];
    if (typeof typed === "string")
      return { text: typed, label: formatValueLabel(typed, `--${name}`) };
    const variable = FLAG_VARIABLES[name];
    const text = variable === undefined ? undefined : this.#environment[variable];
    return text === undefined || text === ""
      ? null
      : { text, label: formatValueLabel(text, `the environment variable ${variable}`) };
  }
}

function formatValueLabel(text: string, source: string): string {
  return `value ${quoted(text)} for ${source}`;
}
