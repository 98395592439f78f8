/**
 * Writes a run into the fragment of a URL, and reads it back.
 *
 *     #run=2.0.0/election/1/5d41402a/21.170.crash.1/48.455.send.2.bee&step=12
 *          |     |        | |        |  |   '- the action and its arguments
 *          |     |        | |        '--'- its moment: recorded events, and milliseconds
 *          |     |        | '- the beginning of the fingerprint
 *          |     |        '- the seed
 *          |     '- the scenario, or "random" and the numbers of `RandomFaults`, joined by "_"
 *          '- the version of raft
 *
 * Each rule that is off follows the scenario, as in `election+no-durable-vote`.
 *
 * A run that has resulted from a flip also names the switches and the actions of the run before the
 * flip, as in `&before=no-durable-vote/21.170.crash.1`, or `&before=all-rules` without either.
 *
 * The value of `run` needs no quotes in a shell, and never ends in the punctuation of a sentence.
 * A link is untrusted input.
 */

import { version } from "../../../package.json";
import { formatList } from "../../base/lists.ts";
import { type Parsed, parseFailure, parseInteger } from "../../base/parse.ts";
import { formatNumber } from "../../base/text.ts";
import { quote } from "../trace/sentences/phrases.ts";
import { findTextProblem } from "./branch.ts";
import { SCENARIO_NAMES } from "./lessons.ts";
import { RULE_NAMES, type RuleName, sortRules } from "./rules.ts";
import {
  initialRunOf,
  type Outcome,
  type Run,
  RUN_LIMITS,
  type TimedAction,
  type UserAction,
} from "./run.ts";

/** The number of characters in the longest link. Any two runs within `RUN_LIMITS` fit. */
const MAX_LINK_LENGTH = 100_000;
const NO_SWITCHES = "all-rules";
const FINGERPRINT_DIGITS = 8;
const COPY_ADVICE = "Check that you have copied the whole link.";
/**
 * A character that can surround a link in a sentence or in a command, but cannot begin or end it.
 */
const PUNCTUATION = String.raw`[[\p{P}\s<>\x60]--[_%\-]]`;
const SURROUNDING_PUNCTUATION = new RegExp(
  `^${PUNCTUATION}+|(?<!${PUNCTUATION})${PUNCTUATION}+$`,
  "gv",
);
/**
 * What a mail program inserts when it wraps or quotes a line: white space, ">", a soft hyphen or a
 * zero-width space. A link has these characters only in escaped form.
 */
const LINE_WRAPPING = /[\s>\u00ad\u200b]/g;

/** The contents of a URL that the playground shares. It is unrelated to a link between nodes. */
export interface Link {
  readonly run: Run;
  /** The fingerprint that the run had when the link was made, or its first eight digits. */
  readonly fingerprint: string;
  /** The position in the replay at which the page opens. It may be beyond the last step. */
  readonly step?: number | undefined;
  /**
   * The run whose actions `run` repeats with other rules, if `run` has resulted from a flip. Both
   * have the same scenario and seed. The page compares them to show what a rule has prevented.
   */
  readonly before?: Run | undefined;
  /** The version of raft that made the link, unless it is this version. */
  readonly otherVersion?: string | undefined;
}

/** A run to show. Without a step, the page opens it at its last action or at its start. */
export type Destination = Omit<Link, "fingerprint"> & Partial<Pick<Link, "fingerprint">>;

/** Returns the fragment of a link, including its "#". */
export function formatFragment({ run, fingerprint, step, before }: Link): string {
  return [
    `#run=${formatRun(run, fingerprint)}`,
    ...(before === undefined ? [] : [`before=${formatRunBefore(before)}`]),
    ...(step === undefined ? [] : [`step=${step}`]),
  ].join("&");
}

/**
 * Returns the shortest command that repeats a run in the terminal.
 *
 * @param before - The run before the flip, if `run` has resulted from one.
 */
export function formatCommand(run: Run, fingerprint: string, before?: Run): string {
  if (before !== undefined)
    return `raft simulate --replay "${formatRun(run, fingerprint)}&before=${formatRunBefore(before)}"`;
  const { scenario, seed, rulesOff, actions } = run;
  const initial = typeof scenario === "string" ? initialRunOf(scenario) : { seed, rulesOff: [] };
  if (actions.length > 0 || seed !== initial.seed || rulesOff.join() !== initial.rulesOff.join())
    return `raft simulate --replay "${formatRun(run, fingerprint)}"`;
  if (typeof scenario === "string") return `raft simulate --scenario ${scenario}`;
  const { nodes, entries, crashes, partitions, loss, duplicate, reorder } = scenario;
  const faults = { crash: crashes, partition: partitions, loss, duplicate, reorder };
  const flags = Object.entries(faults).flatMap(([name, value]) =>
    value === 0 ? [] : [` --${name} ${value}`],
  );
  return `raft simulate --seed ${seed} --nodes ${nodes} --entries ${entries}${flags.join("")}`;
}

/** Parses a link or any command of `formatCommand`. It fails like `parseLink`. */
export function parseLinkOrCommand(text: string): Parsed<Destination> {
  const option = (name: string, value = String.raw`(\S+)`) =>
    new RegExp(String.raw`\s--${name}[\s=>]+${value}`).exec(text)?.[1];
  // A link in quotation marks may be wrapped. Any other ends with its word.
  const link = option("replay", String.raw`(["'“][^"'”]+|\S+)`);
  if (link !== undefined) return parseLink(link);
  const [name, seed] = [option("scenario"), option("seed")];
  if (name === undefined && seed === undefined) return parseLink(text);
  const faults = ["crash", "partition", "loss", "duplicate", "reorder"];
  // Any other option may change the run, so ignoring it would open a different one.
  const known = name === undefined ? ["seed", "nodes", "entries", ...faults] : ["scenario"];
  const given = Array.from(text.matchAll(/\s--([\w-]+)/g), (match) => match[1]!);
  if (given.some((flag) => flag !== "ui" && !known.includes(flag)))
    return parseFailure(
      "The command has options that only a terminal accepts. Run it there with --ui, or copy the command from Share.",
    );
  const numbers = [option("nodes"), option("entries"), ...faults.map((flag) => option(flag) ?? 0)];
  try {
    const scenario = parseScenario(name ?? ["random", ...numbers].join("_"));
    const run =
      typeof scenario === "string"
        ? initialRunOf(scenario)
        : { scenario, seed: parseSeed(seed), rulesOff: [], actions: [] };
    return { ok: true, value: { run } };
  } catch (error) {
    if (!(error instanceof MalformedLink)) throw error;
    return parseFailure(
      `The command is malformed: ${error.message}. Check that you have copied all of it from Share.`,
    );
  }
}

/**
 * Parses a whole URL, its fragment, or only the value of `run`. Ignores punctuation around it, and
 * line breaks inside it.
 *
 * @returns The link, or in `rule` complete sentences that say what is wrong and what to do.
 */
export function parseLink(text: string): Parsed<Link> {
  if (text.length > MAX_LINK_LENGTH)
    return parseFailure(
      `The link is too long to be from the playground: it has ${formatNumber(text.length)} characters, and the limit is ${formatNumber(MAX_LINK_LENGTH)}.`,
    );
  const joined = text.replace(LINE_WRAPPING, "");
  const hashAt = joined.includes("#run=") ? joined.indexOf("#run=") : joined.indexOf("#");
  const fragment = joined.slice(hashAt + 1).replace(SURROUNDING_PUNCTUATION, "");
  if (fragment.startsWith("step=") && !fragment.includes("run="))
    return parseFailure(
      "The link names a step, but no run. Open its scenario in the playground, and copy a new link from Share.",
    );
  // URLSearchParams would decode the escaped separators in the text of an entry too early.
  const value = /(?:^|&)run=([^&]*)/.exec(fragment)?.[1] ?? fragment.split("&")[0]!;
  const before = /&before=([^&]*)/.exec(fragment)?.[1];
  // A browser escapes some punctuation after the step, such as ">".
  const step = /(?:^|&)step=(\d{1,9})(?!\d)/.exec(fragment)?.[1];
  const [linkVersion = "", ...parts] = value.split("/");
  if (!/^\d{1,4}\.\d{1,4}\.\d{1,4}(-[\w.]{1,20})?$/.test(linkVersion))
    return parseFailure(`The link does not contain a run of the playground. ${COPY_ADVICE}`);
  const otherVersion = linkVersion === version ? undefined : linkVersion;
  try {
    const { run, fingerprint } = parseRun(parts);
    const link = {
      run,
      fingerprint,
      step: step === undefined ? undefined : Number(step),
      before: before === undefined ? undefined : parseRunBefore(before, run),
      otherVersion,
    };
    return { ok: true, value: link };
  } catch (error) {
    if (!(error instanceof MalformedLink)) throw error;
    const problem = `The link is malformed: ${error.message}. ${COPY_ADVICE}`;
    return parseFailure(explainLinkFailure({ otherVersion }, problem));
  }
}

/**
 * Returns the sentences for a link whose run cannot be repeated. If another version made the link,
 * that is the likely cause, and they say so in place of `problem`.
 */
export function explainLinkFailure(
  { otherVersion }: Pick<Link, "otherVersion">,
  problem: string,
): string {
  if (otherVersion === undefined) return problem;
  return `The link is from raft ${otherVersion}, and raft ${version} cannot repeat its run. ${COPY_ADVICE} If so, open it with raft ${otherVersion}.`;
}

/**
 * Checks that the run of a link has had the same outcome as when the link was made. Returns null if
 * so, and otherwise sentences for the user.
 */
export function findMismatch(
  link: Pick<Link, "fingerprint">,
  outcome: Pick<Outcome, "fingerprint">,
): string | null {
  if (outcome.fingerprint.startsWith(link.fingerprint)) return null;
  return `The run in the link goes differently here than where the link was made. The link is incomplete or edited, or it is from another build of raft ${version}. ${COPY_ADVICE}`;
}

function formatRun({ scenario, seed, rulesOff, actions }: Run, fingerprint: string): string {
  const setting = [formatScenario(scenario), ...rulesOff.map(formatSwitch)].join("+");
  const start = [version, setting, seed, fingerprint.slice(0, FINGERPRINT_DIGITS)];
  return [...start, ...actions.map(formatAction)].join("/");
}

function formatRunBefore({ rulesOff, actions }: Run): string {
  const switches = rulesOff.map(formatSwitch).join("+") || NO_SWITCHES;
  return [switches, ...actions.map(formatAction)].join("/");
}

function formatScenario(scenario: Run["scenario"]): string {
  if (typeof scenario === "string") return scenario;
  const { nodes, entries, crashes, partitions, loss, duplicate, reorder } = scenario;
  return ["random", nodes, entries, crashes, partitions, loss, duplicate, reorder].join("_");
}

function formatSwitch(rule: RuleName): string {
  return `no-${rule}`;
}

/** Formats an action as one part of a link, such as "21.170.crash.1". */
export function formatAction(action: TimedAction): string {
  const target = "node" in action ? action.node : action.message;
  const fields: (number | string)[] = [action.at.events, action.at.timeMs, action.type, target];
  if ("peer" in action) fields.push(action.peer);
  if ("delayMs" in action) fields.push(action.delayMs);
  if ("text" in action) fields.push(escapeText(action.text));
  return fields.join(".");
}

function escapeText(text: string): string {
  const escape = (character: string): string => `%${character.charCodeAt(0).toString(16)}`;
  return encodeURIComponent(text).replace(/[.!'()*~]/g, escape);
}

/** Ends the parsing of a link. The message is a clause that names the malformed part. */
class MalformedLink extends Error {}

function parseRun(parts: readonly string[]): Pick<Link, "run" | "fingerprint"> {
  const [setting = "", seed, fingerprint = "", ...actions] = parts;
  const [scenario = "", ...switches] = setting.split("+");
  const run = {
    scenario: parseScenario(scenario),
    seed: parseSeed(seed),
    rulesOff: parseSwitches(switches),
    actions: parseActions(actions),
  };
  if (fingerprint.length !== FINGERPRINT_DIGITS || /[^\da-f]/.test(fingerprint))
    throw new MalformedLink(`its fingerprint must have ${FINGERPRINT_DIGITS} hexadecimal digits`);
  return { run, fingerprint };
}

function parseRunBefore(text: string, run: Run): Run {
  const [switches = "", ...actions] = text.split("/");
  const rulesOff = switches === NO_SWITCHES ? [] : parseSwitches(switches.split("+"));
  return { ...run, rulesOff, actions: parseActions(actions) };
}

function parseScenario(text: string): Run["scenario"] {
  const name = SCENARIO_NAMES.find((known) => known === text);
  if (name !== undefined) return name;
  const [kind, nodes, entries, crashes, partitions, loss, duplicate, reorder] = text.split("_");
  if (kind !== "random") throw new MalformedLink(`there is no scenario ${quote(text)}`);
  return {
    nodes: requireInteger(nodes, "the number of nodes", 1, RUN_LIMITS.nodes),
    entries: requireInteger(entries, "the number of entries", 0, RUN_LIMITS.entries),
    crashes: requireInteger(crashes, "the number of crashes", 0, RUN_LIMITS.faults),
    partitions: requireInteger(partitions, "the number of partitions", 0, RUN_LIMITS.faults),
    loss: requireProbability(loss),
    duplicate: requireProbability(duplicate),
    reorder: requireProbability(reorder),
  };
}

function parseSeed(text: string | undefined): number {
  return requireInteger(text, "the seed", 0, RUN_LIMITS.seed);
}

function parseSwitches(switches: readonly string[]): readonly RuleName[] {
  const rules = switches.map((text, position) => {
    const rule = RULE_NAMES.find((known) => formatSwitch(known) === text);
    if (rule === undefined) {
      const known = formatList(RULE_NAMES.map(formatSwitch), "and");
      throw new MalformedLink(`there is no switch ${quote(text)}. The switches are ${known}`);
    }
    if (switches.indexOf(text) < position)
      throw new MalformedLink(`it has the switch "${text}" more than once`);
    return rule;
  });
  return sortRules(rules);
}

function parseActions(actions: readonly string[]): readonly TimedAction[] {
  if (actions.length > RUN_LIMITS.actions)
    throw new MalformedLink(`it has more than ${RUN_LIMITS.actions} actions`);
  return actions.map(parseTimedAction);
}

function parseTimedAction(text: string): TimedAction {
  const [events, timeMs, ...fields] = text.split(".");
  const at = {
    events: requireInteger(events, "the position of an action", 0, RUN_LIMITS.events),
    timeMs: requireInteger(timeMs, "the time of an action", 0, RUN_LIMITS.timeMs),
  };
  return { ...parseAction(fields), at };
}

function parseAction([type = "", target, argument]: readonly string[]): UserAction {
  const toNode = (text?: string) => requireInteger(text, "a node ID", 1, RUN_LIMITS.nodes);
  const toMessage = (text?: string) => requireInteger(text, "a message ID", 0, RUN_LIMITS.events);
  switch (type) {
    case "crash":
    case "restart":
    case "pause":
    case "resume":
    case "timeout":
    case "isolate":
    case "reconnect":
    case "read":
      return { type, node: toNode(target) };
    case "cut":
    case "heal":
      return { type, node: toNode(target), peer: toNode(argument) };
    case "send":
      return { type, node: toNode(target), text: requireText(argument) };
    case "drop":
      return { type, message: toMessage(target) };
    case "delay": {
      const delayMs = requireInteger(argument, "a delay", 1, RUN_LIMITS.delayMs);
      return { type, message: toMessage(target), delayMs };
    }
    default:
      throw new MalformedLink(`there is no action ${quote(type)}`);
  }
}

function requireInteger(
  text: string | undefined,
  subject: string,
  min: number,
  max: number,
): number {
  const parsed = parseInteger(text ?? "", subject, min, max);
  if (!parsed.ok) throw new MalformedLink(parsed.rule);
  return parsed.value;
}

function requireProbability(text = ""): number {
  const value = text === "" ? Number.NaN : Number(text);
  if (value >= 0 && value <= 1) return value;
  throw new MalformedLink("a fault rate must be a number from 0 to 1");
}

function requireText(escaped = ""): string {
  let text: string;
  try {
    text = decodeURIComponent(escaped);
  } catch {
    throw new MalformedLink("an entry has an invalid escape sequence");
  }
  if (findTextProblem(text) === null) return text;
  throw new MalformedLink(
    `an entry must have 1 to ${RUN_LIMITS.textLength} printable characters, in at most ${RUN_LIMITS.textBytes} bytes`,
  );
}
