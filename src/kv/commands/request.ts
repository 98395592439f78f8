/** Validates the command line of `raft kv`, and converts it to a request. Performs no I/O. */

import { formatList } from "../../base/lists.ts";
import { type Parsed, parseFailure, parseInteger } from "../../base/parse.ts";
import { printable, quoted, shellQuote } from "../../base/text.ts";
import { findBoundMistake } from "../../client/kv/conversions.ts";
import type { KvListOptions, KvPutOptions, KvSelector } from "../../client/kv/types.ts";
import { advice } from "../../diagnostics/format.ts";
import { MAX_QUOTA_BYTES, MIN_QUOTA_BYTES } from "../../formats/kv/limits.ts";
import { parseTtlSeconds } from "../../formats/kv/ttl.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { formatCommaHint } from "../../cli/args/parser.ts";
import type { CommandContext } from "../../cli/command.ts";
import { KV_FLAGS, type KvOption } from "./options.ts";

/** The arguments that follow each subcommand. */
export const KV_ARGUMENTS = {
  put: ["KEY", "VALUE"],
  get: ["KEY"],
  list: ["[PREFIX]"],
  delete: ["KEY"],
  watch: ["KEY"],
  quota: ["[SIZE]"],
  export: ["[PREFIX]"],
  import: ["FILE"],
  defrag: [],
  clear: [],
} as const;

type Action = keyof typeof KV_ARGUMENTS;

/** The options that only some subcommands accept. */
const ACTIONS_BY_FLAG: readonly (readonly [KvOption, readonly Action[]])[] = [
  ["prefix", ["get", "list", "delete", "watch", "export"]],
  ["revision", ["get", "list"]],
  ["offline", ["get", "list"]],
  ["keys-only", ["list"]],
  ["start", ["list"]],
  ["start-base64", ["list"]],
  ["end", ["list"]],
  ["limit", ["list"]],
  ["ttl", ["put"]],
  ["keep", ["put"]],
  ["if-absent", ["put"]],
  ["if-value", ["put", "delete"]],
  ["if-revision", ["put", "delete"]],
  ["from", ["watch"]],
  ["list", ["watch"]],
  ["count", ["watch"]],
  ["raw", ["get"]],
  ["sync", ["import"]],
  ["dry-run", ["import"]],
  ["all-keys", ["import"]],
  ["show-values", ["import"]],
  ["yes", ["delete", "import", "clear"]],
];

/** The options that the user probably means by --revision, in the subcommands that lack it. */
const REVISION_HINTS: Readonly<Partial<Record<Action, string>>> = {
  put: "\nTo make the put conditional, use --if-revision.",
  delete: "\nTo make the deletion conditional, use --if-revision.",
  watch: "\nTo watch from a revision, use --from.",
};

const OFFLINE_HINT = "\nTo read a backup or a stopped node, use --offline DIR.";

/** The probable mistakes behind one argument too many. */
const EXTRA_ARGUMENT_HINTS: Readonly<Partial<Record<Action, string>>> = {
  put: "\nPut quotes around a value that contains spaces.",
  get: OFFLINE_HINT,
  list: OFFLINE_HINT,
  export: "\nTo write a file, redirect the output with > FILE.",
};

/** The prefixes that an unset shell variable produces, and that usually select every key. */
export const DANGEROUS_PREFIXES: readonly string[] = ["", "/"];

const CONDITION_FLAGS = ["if-absent", "if-value", "if-revision"] as const;

const BYTES_PER_UNIT: Readonly<Record<string, number>> = {
  mb: 1e6,
  gb: 1e9,
  mib: 2 ** 20,
  gib: 2 ** 30,
};
/** The character that replaces invalid UTF-8 bytes in a command-line argument. */
const REPLACEMENT_CHARACTER = "\ufffd";

/** The validated command line of `raft kv`. */
export interface KvRequest {
  readonly action: Action;
  /**
   * The first argument: a key, a prefix or the file to import. Empty if the argument is omitted.
   * An empty prefix selects all keys.
   */
  readonly key: string;
  /** The value for `put`. Null if it comes from standard input. */
  readonly value: string | null;
  readonly isPrefix: boolean;
  /** True if `list` omits the values. */
  readonly keysOnly: boolean;
  /** The first key that `list` may print. Null for no lower bound. */
  readonly start: Uint8Array | null;
  /** The key before which `list` ends. Null for no upper bound. */
  readonly end: string | null;
  /** The most keys that `list` prints. Null for no limit. */
  readonly limit: number | null;
  /** What must be true of the key for a put or a delete to take effect. */
  readonly condition: Pick<KvPutOptions, "ifAbsent" | "ifValue" | "ifRevision"> | null;
  readonly ttlSeconds: number | null;
  /** The revision at which `get` and `list` read. Null for the current one. */
  readonly revision: number | null;
  /** The first revision that `watch` prints. Null to start with the next change. */
  readonly fromRevision: number | null;
  /** The number of changes after which `watch` exits. Null for no limit. */
  readonly count: number | null;
  /** The size that `quota` sets, in bytes. Null to show the quota. */
  readonly quotaBytes: number | null;
  /** The prefix that `import` makes equal to its list. Null if it leaves all other keys. */
  readonly syncPrefix: string | null;
  /** True if `import` only prints the difference. */
  readonly isDryRun: boolean;
  /** True if `import` prints the values of the difference in full, wherever the output goes. */
  readonly showsValues: boolean;
  readonly format: "text" | "json" | "raw";
  /** True if the user has confirmed in advance with --yes. */
  readonly isConfirmed: boolean;
}

/** Reads the request, and adds any mistakes to the problems of `args`. */
export function readKvRequest(
  args: ArgumentReader<KvOption>,
  { argv, executable }: Pick<CommandContext, "argv" | "executable">,
): KvRequest {
  const literals = argv.includes("--") ? argv.slice(argv.indexOf("--") + 1) : [];
  const [first, key = "", value = ""] = args.positionals;
  const action = first as Action;
  checkPositionals(args, action, literals, { argv, executable });
  for (const [flag, actions] of ACTIONS_BY_FLAG) {
    if (!args.isSpecified(flag) || actions.includes(action)) continue;
    const commands = actions.map((each) => `'kv ${each}'`);
    const hint = flag === "revision" ? (REVISION_HINTS[action] ?? "") : "";
    args.problems.push(`--${flag} can be used only with ${formatList(commands, "or")}${hint}`);
  }
  for (const exclusive of [
    ["prefix", ...CONDITION_FLAGS],
    ["keep", ...CONDITION_FLAGS],
    ["list", "from"],
    ["raw", "prefix"],
    ["raw", "json"],
    ["start", "start-base64"],
  ] as const) {
    const [one, other] = exclusive.filter((flag) => args.isSpecified(flag));
    const problem = `--${one} cannot be used with --${other}`;
    if (other !== undefined && !args.problems.includes(problem)) args.problems.push(problem);
  }
  if (action === "put" && args.isEnabled("keep") && !args.isSpecified("ttl"))
    args.problems.push(
      "--keep needs --ttl, such as --ttl 10s\nThe key expires after that time if this command is killed.",
    );
  if (action === "watch" && args.isEnabled("list") && !args.isEnabled("prefix"))
    args.problems.push("--list needs --prefix");
  if (action === "import") checkSyncOptions(args);
  const start = readStart(args);
  const end = args.read(
    "end",
    (text) => parseBound(text, "Use the library for binary keys."),
    null,
  );
  const mistake = findBoundMistake(key, { start: start ?? undefined, end: end ?? undefined });
  if (action === "list" && mistake !== null) args.problems.push(`--${mistake}`);
  return {
    action,
    key,
    value: value === "-" && literals.length === 0 ? null : value,
    isPrefix: action === "list" || action === "export" || args.isEnabled("prefix"),
    keysOnly: args.isEnabled("keys-only"),
    start,
    end,
    limit: args.readInteger("limit", "a number of keys", 1, Number.MAX_SAFE_INTEGER),
    condition: readCondition(args),
    ttlSeconds: args.read("ttl", parseTtlSeconds, null),
    revision: args.readInteger("revision", "a revision", 1, Number.MAX_SAFE_INTEGER),
    fromRevision: args.readInteger("from", "a revision", 1, Number.MAX_SAFE_INTEGER),
    count: args.readInteger("count", "a number of changes", 1, Number.MAX_SAFE_INTEGER),
    quotaBytes: action === "quota" ? readQuotaBytes(args) : null,
    syncPrefix: args.read("sync", (text) => parseBound(text, "Use a shorter prefix."), null),
    isDryRun: args.isEnabled("dry-run"),
    showsValues: args.isEnabled("show-values"),
    format: args.isEnabled("json") ? "json" : args.isEnabled("raw") ? "raw" : "text",
    isConfirmed: args.isEnabled("yes"),
  };
}

/** Returns the keys that a request selects. */
export function selectorOf({ key, isPrefix }: KvRequest): KvSelector {
  return isPrefix ? { prefix: key } : { key };
}

/** Returns the options of `client.kv.list` that correspond to a request. */
export function listOptionsOf({ start, end, limit, revision, keysOnly }: KvRequest): KvListOptions {
  return {
    start: start ?? undefined,
    end: end ?? undefined,
    limit: limit ?? undefined,
    revision: revision ?? undefined,
    keysOnly,
  };
}

/** Returns the options that select the range and the limit of a list, each after a space. */
export function formatRangeOptions({
  start,
  end,
  limit,
}: Pick<KvRequest, "start" | "end" | "limit">): string {
  return [
    start === null ? "" : ` ${formatStartOption(start)}`,
    end === null ? "" : ` --end=${shellQuote(end)}`,
    limit === null ? "" : ` --limit ${limit}`,
  ].join("");
}

/** Returns the option that starts a list at `key`, in a form that any shell passes on unchanged. */
function formatStartOption(key: Uint8Array): string {
  const text = Buffer.from(key).toString();
  // "=" keeps a key that starts with a dash from being read as an option.
  return text.includes(REPLACEMENT_CHARACTER) || printable(text) !== text
    ? `--start-base64 ${Buffer.from(key).toString("base64")}`
    : `--start=${shellQuote(text)}`;
}

/** Returns a line to append to a message if the user has probably forgotten --prefix, or "". */
export function formatPrefixHint({ key, isPrefix, condition, format }: KvRequest): string {
  if (isPrefix || !key.endsWith("/") || condition !== null || format === "raw") return "";
  return `\nTo select all keys that start with ${quoted(key)}, add --prefix.`;
}

/** Checks the options that belong to `import --sync`. */
function checkSyncOptions(args: ArgumentReader<KvOption>): void {
  const prefix = args.text("sync");
  if (prefix === null) {
    for (const flag of ["dry-run", "all-keys", "show-values", "yes"] as const)
      if (args.isSpecified(flag)) args.problems.push(`--${flag} needs --sync PREFIX`);
    return;
  }
  const isDangerous = DANGEROUS_PREFIXES.includes(prefix);
  // --yes cannot guard these prefixes, because every routine sync in a script has it.
  if (isDangerous && !args.isEnabled("all-keys"))
    args.problems.push(
      `--sync ${quoted(prefix)} can delete the keys of all other applications\nIf the prefix comes from a variable, check that the variable is set. If you mean this prefix, add --all-keys.`,
    );
  if (!isDangerous && args.isEnabled("all-keys"))
    args.problems.push('--all-keys can be used only with --sync "" or --sync /');
}

/** Checks the key and the value. `literals` holds the arguments after "--". */
function checkPositionals(
  args: ArgumentReader<KvOption>,
  action: Action,
  literals: readonly string[],
  { argv, executable }: Pick<CommandContext, "argv" | "executable">,
): void {
  const names: readonly string[] = KV_ARGUMENTS[action];
  const given = args.positionals.slice(1);
  const isKeyOptional = action === "list" || action === "export";
  if (isKeyOptional && given.length === 0) return;
  if (action === "quota" && given.length <= 1) return;
  const [key, value] = given;
  const usage = advice("Usage:", [executable, "kv", action, ...names].join(" "));
  const extra = given[names.length];
  if (extra !== undefined) {
    const isLateOption = /^--?[a-z]/.test(extra) && literals.includes(extra);
    const hint = isLateOption
      ? '\nOptions must come before "--".'
      : (formatCommaHint(extra, argv, KV_FLAGS) ?? EXTRA_ARGUMENT_HINTS[action] ?? "");
    args.problems.push(`unexpected argument ${quoted(extra)}\n${usage}${hint}`);
  } else if (action === "import") {
    if (!key) args.problems.push(`missing file\n${usage}`);
  } else if (key === undefined && names.length > 0) {
    const command = action === "get" ? "list" : `${action} --prefix ""`;
    const all = advice("To select all keys:", `${executable} kv ${command}`);
    const isReadOnly = action === "get" || action === "watch";
    args.problems.push(`missing key\n${usage}${isReadOnly ? `\n${all}` : ""}`);
  } else if (given.length < names.length)
    args.problems.push(
      `missing value\n${usage}\nTo read the value from standard input, give - as the value.`,
    );
  else if (key === "" && !isKeyOptional && !args.isEnabled("prefix"))
    args.problems.push("the key is empty");
  if (key?.includes(REPLACEMENT_CHARACTER) === true)
    args.problems.push(
      "the key is not valid UTF-8\nUse the library or an etcd client for binary keys.",
    );
  if (value?.includes(REPLACEMENT_CHARACTER) === true)
    args.problems.push(
      "the value is not valid UTF-8\nTo store binary data, put it in a file, and give - < FILE as the value.",
    );
}

function readStart(args: ArgumentReader<KvOption>): Uint8Array | null {
  const text = args.read("start", (key) => parseBound(key, "Use --start-base64."), null);
  return text === null ? args.read("start-base64", parseBase64, null) : Buffer.from(text);
}

function parseBound(text: string, remedy: string): Parsed<string> {
  if (text.includes(REPLACEMENT_CHARACTER))
    return parseFailure(`the key is not valid UTF-8\n${remedy}`);
  return { ok: true, value: text };
}

function parseBase64(text: string): Parsed<Uint8Array> {
  const value = Buffer.from(text, "base64");
  // The decoder skips invalid characters, which would start the list at another key.
  if (value.toString("base64") === text) return { ok: true, value };
  return parseFailure("expected base64, such as the field nextBase64 of --json");
}

function readQuotaBytes(args: ArgumentReader<KvOption>): number | null {
  const text = args.positionals[1];
  if (text === undefined) return null;
  const [, amount, unit = ""] = /^(\d+(?:\.\d+)?)([mg]i?b)?$/.exec(text.toLowerCase()) ?? [];
  const bytes = Math.round(Number(amount) * (BYTES_PER_UNIT[unit] ?? 1));
  if (bytes >= MIN_QUOTA_BYTES && bytes <= MAX_QUOTA_BYTES) return bytes;
  args.problems.push(
    `invalid quota ${quoted(text)}: expected a size from 8MB to 2GiB, such as 512MB or 1.5GB`,
  );
  return null;
}

function readCondition(args: ArgumentReader<KvOption>): KvRequest["condition"] {
  const value = args.text("if-value");
  const revision = args.read("if-revision", parseConditionRevision, null);
  if (value !== null) return { ifValue: value };
  if (revision !== null) return { ifRevision: revision };
  return args.isEnabled("if-absent") ? { ifAbsent: true } : null;
}

function parseConditionRevision(text: string): Parsed<number> {
  // In etcd's transactions, a key that does not exist has revision 0.
  if (text === "0")
    return parseFailure(
      "revisions start at 1\nTo put a key only if it does not exist, use --if-absent.",
    );
  return parseInteger(text, "a revision", 1, Number.MAX_SAFE_INTEGER);
}
