/**
 * Validates the arguments of the library's public functions at run time, because JavaScript callers
 * have no type checker and types cannot express ranges.
 *
 * An invalid argument always results in a `RaftError` with the code `INVALID_ARGUMENT`. So does
 * an unknown option, because ignoring a misspelled `dryRun` or `ifLast` could destroy data. An
 * option that is `undefined` counts as omitted.
 */

import { isClusterName, MAX_NODE_ID } from "../base/limits.ts";
import { nearestWord } from "../base/nearest-word.ts";
import { parsePeer } from "../base/peer-spec.ts";
import { isPromise } from "../base/realm.ts";
import { printableJson } from "../base/text.ts";
import { RaftError } from "./errors.ts";
import { isLockName, LOCK_NAME_RULE } from "./lock/keys.ts";

/** Describes the values that one argument or option accepts. */
export interface Rule {
  /** A description of the valid values that completes the phrase "must be …". */
  readonly expected: string;
  readonly accepts: (value: unknown) => boolean;
  /** The rule for each element if the rule accepts arrays. Messages name the invalid element. */
  readonly element?: Rule;
  /** True for an option that must not be omitted. */
  readonly isRequired?: boolean;
}

/** One rule for every property of an options type. */
export type Rules<Options> = Readonly<Record<keyof Options, Rule>>;

/** The maximum number of characters of an invalid string that an error message quotes. */
const MAX_QUOTED_LENGTH = 40;

/**
 * Checks one argument against a rule.
 *
 * @param name - The name of the argument, for the error message.
 * @throws {RaftError} `INVALID_ARGUMENT` if the rule does not accept the value.
 */
export function checkArgument(name: string, value: unknown, rule: Rule): void {
  if (!rule.accepts(value)) throw invalidArgument(name, value, rule);
}

/**
 * Checks that `options` is an object and that each of its properties satisfies its rule.
 *
 * @param name - The name of the argument, for the error message.
 * @throws {RaftError} `INVALID_ARGUMENT` if a property is invalid, unknown or missing.
 */
export function checkOptions(
  options: unknown,
  rules: Readonly<Record<string, Rule>>,
  name = "options",
): void {
  checkArgument(name, options, OBJECT);
  const properties = options as Readonly<Record<string, unknown>>;
  for (const key in properties) {
    const value = properties[key];
    if (value === undefined) continue;
    const rule = rules[key];
    // A key such as "toString" finds an inherited function, which has no `accepts` method.
    if (rule?.accepts === undefined) throw unknownProperty(name, key, Object.keys(rules));
    if (!rule.accepts(value)) throw invalidArgument(`${name}.${key}`, value, rule);
  }
  for (const key in rules) {
    const rule = rules[key]!;
    if (rule.isRequired === true) checkArgument(`${name}.${key}`, properties[key], rule);
  }
}

function unknownProperty(name: string, key: string, knownKeys: readonly string[]): RaftError {
  const lowercaseKeys = knownKeys.map((known) => known.toLowerCase());
  const nearest = nearestWord(key, lowercaseKeys);
  const suggestion = knownKeys.find((known) => known.toLowerCase() === nearest);
  const advice =
    suggestion === undefined
      ? `Valid properties: ${knownKeys.join(", ")}.`
      : `Did you mean "${suggestion}"?`;
  const summary = `invalid argument: ${name} has the unknown property ${formatValue(key)}`;
  return new RaftError("INVALID_ARGUMENT", summary, { advice });
}

function invalidArgument(name: string, value: unknown, { expected, element }: Rule): RaftError {
  const actual =
    Array.isArray(value) && element !== undefined
      ? formatArray(value, element)
      : formatValue(value);
  const summary = `invalid argument: ${name} must be ${expected}, but is ${actual}`;
  return new RaftError("INVALID_ARGUMENT", summary);
}

/** Describes an array by the first of its elements that `element` rejects. */
function formatArray(values: readonly unknown[], element: Rule): string {
  const position = values.findIndex((value) => !element.accepts(value));
  return `an array whose element ${position} is ${formatValue(values[position])}`;
}

/** Describes a value briefly. Objects are not printed, because they may contain a secret key. */
function formatValue(value: unknown): string {
  if (typeof value === "string") return printableJson(value.slice(0, MAX_QUOTED_LENGTH));
  if (typeof value === "function") return formatFunction(value);
  if (typeof value === "bigint") return `${value}n`;
  if (Array.isArray(value)) return "an array with other contents";
  if (!isObject(value)) return String(value);
  const className = typeof value.constructor === "function" ? value.constructor.name : "";
  const isPlain = className === "" || className === "Object";
  return isPlain ? "an object of another type" : `an instance of ${className}`;
}

function formatFunction(value: object): string {
  const tag = Object.prototype.toString.call(value);
  if (tag.includes("Generator")) return "a generator";
  return tag.includes("Async") ? "an async function" : "a function";
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns a rule for an option that must be present and satisfy `rule`. */
export function required(rule: Rule): Rule {
  return { ...rule, isRequired: true };
}

/** Returns a rule that accepts the integers from `min` to `max`, inclusive. */
export function integerBetween(min: number, max = Number.MAX_SAFE_INTEGER): Rule {
  const isBounded = max < Number.MAX_SAFE_INTEGER;
  return {
    expected: isBounded ? `an integer from ${min} to ${max}` : `an integer of at least ${min}`,
    accepts: (value) => Number.isInteger(value) && Number(value) >= min && Number(value) <= max,
  };
}

/** Returns a rule that accepts one special value, such as null, and whatever `rule` accepts. */
export function orValue(rule: Rule, special: string | number | null): Rule {
  return {
    expected: `${rule.expected}, or ${formatValue(special)}`,
    accepts: (value) => value === special || rule.accepts(value),
  };
}

/** Returns a rule that accepts an array if `element` accepts all of its elements. */
export function arrayOf(element: Rule): Rule {
  return {
    expected: `an array in which each element is ${element.expected}`,
    element,
    // Unlike `every`, `findIndex` also visits the holes of a sparse array.
    accepts: (value) =>
      Array.isArray(value) && value.findIndex((item) => !element.accepts(item)) < 0,
  };
}

/** Returns a rule that accepts an object if each of the listed properties satisfies its rule. */
export function objectWith(expected: string, properties: Readonly<Record<string, Rule>>): Rule {
  const entries = Object.entries(properties);
  return {
    expected,
    accepts: (value) => isObject(value) && entries.every(([key, rule]) => rule.accepts(value[key])),
  };
}

/** Returns a rule that accepts the strings for which `isValid` returns true. */
export function stringWhere(expected: string, isValid: (text: string) => boolean): Rule {
  return { expected, accepts: (value) => typeof value === "string" && isValid(value) };
}

/** Rejects a promise, because a forgotten `await` would otherwise look like empty options. */
const OBJECT: Rule = {
  expected: "an object",
  accepts: (value) => isObject(value) && !isPromise(value),
};

const BYTES: Rule = { expected: "a Uint8Array", accepts: (value) => value instanceof Uint8Array };

const ENTRY: Rule = {
  expected: "a string or a Uint8Array",
  accepts: (value) => typeof value === "string" || value instanceof Uint8Array,
};

const ENTRY_ARRAY = arrayOf(ENTRY);

const CLUSTER_NAME = stringWhere(
  'a name of 1 to 32 letters, digits, ".", "_" or "-" that starts with a letter or digit',
  isClusterName,
);

/** The rules for the kinds of value that the public API takes. */
export const RULES = {
  boolean: { expected: "a boolean", accepts: (value) => typeof value === "boolean" },
  string: stringWhere("a string", () => true),
  function: { expected: "a function", accepts: (value) => typeof value === "function" },
  signal: { expected: "an AbortSignal", accepts: (value) => value instanceof AbortSignal },
  duration: {
    expected: "a non-negative number of milliseconds",
    accepts: (value) => typeof value === "number" && value >= 0,
  },
  entries: {
    expected: "a string, a Uint8Array, or an array of them",
    element: ENTRY,
    accepts: (value) => ENTRY.accepts(value) || ENTRY_ARRAY.accepts(value),
  },
  /** A log index, or 0 for the position before the first entry. */
  index: integerBetween(0),
  nodeId: integerBetween(1, MAX_NODE_ID),
  port: integerBetween(0, 65_535),
  id: stringWhere("32 lowercase hex digits", (text) => /^[0-9a-f]{32}$/.test(text)),
  clusterName: CLUSTER_NAME,
  key: objectWith(
    "a cluster key or client key from generateKey, parseKeyFile or unauthenticatedKey",
    {
      cluster: CLUSTER_NAME,
      client: BYTES,
      staticPublicKey: BYTES,
    },
  ),
  peers: arrayOf(
    stringWhere("HOST, HOST:PORT or ID=HOST:PORT", (text) => parsePeer(text) !== null),
  ),
  lockName: stringWhere(`a string of ${LOCK_NAME_RULE}`, isLockName),
} as const satisfies Record<string, Rule>;
