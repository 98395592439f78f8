/**
 * `raft retention` shows or sets the retention policy. The command asks for confirmation if the new
 * policy would delete entries immediately.
 */

import { parseFailure, type Parsed } from "../../base/parse.ts";
import type { LogIndex, RetentionPolicy, WallMs } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { ignoreRaftError } from "../../client/errors.ts";
import type { RetentionInfo } from "../../client/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { DAY_MS, HOUR_MS } from "../../diagnostics/durations.ts";
import { formatRetentionAge, labeled, lines, formatSize } from "../../diagnostics/format.ts";
import { formatStoreRetention, releaseStoreAdvice } from "../../diagnostics/request-failures.ts";
import { SNAPSHOTS_PREFIX } from "../../formats/snapshot-head.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { FLAGS } from "../args/options.ts";
import { confirmTrim, readFirstEntryFrom, formatAfterChange } from "../cluster/trimming.ts";
import { CHANGE_FLAGS, withClient } from "../cluster/with-client.ts";
import { defineRaftCommand } from "../command.ts";
import { reportCluster } from "../confirmation.ts";
import {
  formatRetained,
  formatRetainedJson,
  formatSnapshotsNote,
  type RetainedLog,
  RETAINED_JSON_HELP,
  TRIMMED_COMMANDS_NOTE,
  TRIMMED_ENTRIES_NOTE,
} from "../output/retained-log.ts";

const UNLIMITED: RetentionPolicy = { bytes: null, ageMs: null };
const SIZE_UNIT_BYTES: Readonly<Record<string, number>> = { MB: 1e6, GB: 1e9, TB: 1e12 };
const AGE_UNIT_MS: Readonly<Record<string, number>> = { H: HOUR_MS, D: DAY_MS };
/** The largest integer in an argument of `raft retention`. */
const MAX_LIMIT_NUMBER = 999_999;

/** The declaration of `raft retention`. */
export const retentionCommand = defineRaftCommand({
  name: "retention",
  overview: [
    "The leader trims the oldest entries when the log exceeds SIZE (in MB, GB or TB) or AGE (in h or d), but never entries that the key-value store or a state machine with snapshots needs. The log can exceed SIZE by 32 MB, and AGE by about 1%.",
    "A policy applies to all members, and replaces both earlier limits. If it would delete user entries immediately, the command asks for confirmation.",
    TRIMMED_ENTRIES_NOTE,
  ],
  notes: [
    "Without a policy, user entries are never deleted. Unless the policy has a SIZE, the leader cleans the log: it deletes the internal entries around them, such as old commands of the key-value store, once the log exceeds 256 MB, or a quarter of the disk space if that is less. To keep more of that history, set a SIZE.",
    "After its process starts or its clock jumps, the leader waits up to an hour before it trims by age, in case the clock is wrong. To trim immediately, set the same policy again.",
    TRIMMED_COMMANDS_NOTE,
  ],
  positionals: { usage: "[SIZE] [AGE] | unlimited", min: 0, max: 2 },
  args: { yes: FLAGS.yes, json: FLAGS.json, ...CHANGE_FLAGS },
  json: RETAINED_JSON_HELP,
  commonOptions: ["yes", "json", "cluster"],
  examples: [
    ["retention", "Show the policy and the size of the log"],
    ["retention 30GB", "Keep the newest 30 GB of the log"],
    ["retention 30d --yes", "Keep the last 30 days, without a prompt"],
    ["retention 30GB 30d", "Apply both limits"],
    ["retention unlimited", "Keep all user entries, as by default"],
  ],
  exitCodes: [3, 4, 5, 8, 130],
  hasSideEffects: true,
  readOnlySubcommands: [""],
  async run(args, context) {
    const policy = readPolicy(args);
    return withClient(args, context, async ({ client, cluster, suggestions }) => {
      const before = await client.retention();
      let after: RetainedLog = before;
      if (policy !== null) {
        const dropped = formatDroppedLimit(before.policy, policy);
        if (dropped !== null) context.terminal.printMessage(labeled("note", dropped));
        const planned = await client.setRetention(policy, { dryRun: true });
        const postponed = await findPostponed(
          client,
          before,
          policy,
          planned,
          context.clock.wallMs(),
        );
        if (postponed !== null)
          context.terminal.printMessage(labeled("note", formatPostponed(postponed, suggestions)));
        const deletesMoreLater = postponed?.hasUserEntries ?? false;
        const mayProceed = await confirmTrim(
          { client, cluster },
          before,
          planned,
          args.isEnabled("yes"),
          context,
          deletesMoreLater,
        );
        if (!mayProceed) return 4;
        const firstIndex = await client.setRetention(policy);
        // A limit that deletes nothing today shows no prompt, but breaks a replica's start later.
        if (policy.bytes !== null || policy.ageMs !== null)
          context.terminal.printMessage(
            labeled("note", formatSnapshotsNote(suggestions.executable)),
          );
        after = {
          ...before,
          firstIndex,
          cleanedBefore: Math.max(firstIndex, before.cleanedBefore),
          defaultLimitBytes: policy.bytes === null ? await readDefaultLimit(client) : null,
          policy,
          bytes: firstIndex > before.firstIndex ? null : before.bytes,
        };
      }
      const describeLog = async (): Promise<string> =>
        policy === null
          ? formatRetained(after, await readFirstEntryFrom(client, after.firstIndex))
          : formatAfterChange(client, after);
      const text = args.isEnabled("json")
        ? formatRetainedJson(cluster, after)
        : `${formatPolicy(after.policy, after.defaultLimitBytes)}\n${await describeLog()}`;
      await context.terminal.writeOutput(`${text}\n`);
      if (policy !== null && !args.isEnabled("json")) reportCluster(cluster, context);
      return 0;
    });
  },
});

/** Returns the default size limit, or null if it cannot be read. That must not fail the command. */
async function readDefaultLimit(client: Pick<RaftClient, "retention">): Promise<number | null> {
  return (await client.retention().catch(ignoreRaftError))?.defaultLimitBytes ?? null;
}

/** The reasons why a new policy may delete more entries later than it does immediately. */
interface Postponed {
  readonly store: NonNullable<RetentionInfo["store"]>;
  /** Whether a state machine may be in the way. The leader's response does not name the cause. */
  readonly hasStateMachines: boolean;
  /** Whether the retained entries include user entries. */
  readonly hasUserEntries: boolean;
}

/**
 * Returns null unless a snapshot may keep a new policy from trimming beyond `firstIndex` for now.
 */
async function findPostponed(
  client: Pick<RaftClient, "log" | "kv">,
  { store, bytes: logBytes }: RetentionInfo,
  { bytes, ageMs }: RetentionPolicy,
  firstIndex: LogIndex,
  wallMs: WallMs,
): Promise<Postponed | null> {
  if (store === null) return null;
  const oldest = await readFirstEntryFrom(client, firstIndex);
  const isTooOld = oldest !== null && ageMs !== null && (oldest.timeMs ?? 0) + ageMs < wallMs;
  const limitBytes = bytes ?? Infinity;
  if (!isTooOld && logBytes <= limitBytes) return null;
  const keys = store.isIncomplete
    ? null
    : await client.kv.list({ prefix: SNAPSHOTS_PREFIX }, { limit: 0 }).catch(ignoreRaftError);
  const hasStateMachines = (keys?.count ?? 0) > 0;
  const isPostponed = isTooOld || hasStateMachines || store.retainedBytes > limitBytes;
  return isPostponed ? { store, hasStateMachines, hasUserEntries: oldest !== null } : null;
}

function formatPostponed(
  { store, hasStateMachines }: Postponed,
  suggestions: CommandSuggestions,
): string {
  if (hasStateMachines)
    return lines(
      "the log may exceed the new limits until your state machines and the key-value store have newer snapshots",
      `If one of them keeps it far beyond the limits, '${suggestions.command("status")}' will name it within minutes.`,
    );
  return lines(
    "the log cannot be trimmed to the new limits yet",
    formatStoreRetention(store),
    releaseStoreAdvice(store, suggestions),
  );
}

/**
 * Returns a note if the new policy sets only a size limit and thereby removes the age limit, or the
 * reverse. Otherwise returns null.
 */
function formatDroppedLimit(before: RetentionPolicy, after: RetentionPolicy): string | null {
  const message = (limit: string): string =>
    `the new policy removes the current ${limit}\nTo keep both limits, give a size and an age in the same command.`;
  if (before.bytes !== null && after.bytes === null && after.ageMs !== null)
    return message(`size limit of ${formatSize(before.bytes)}`);
  if (before.ageMs !== null && after.ageMs === null && after.bytes !== null)
    return message(`age limit of ${formatRetentionAge(before.ageMs)}`);
  return null;
}

/** Reads the retention policy from the positional arguments. Returns null if there are none. */
function readPolicy(args: ArgumentReader<never>): RetentionPolicy | null {
  const limits = args.positionals.flatMap(
    (argument) => args.readPositional(argument, parseRetentionLimit) ?? [],
  );
  const kinds = new Set(limits.flatMap((limit) => Object.keys(limit)));
  if (limits.length === 2 && kinds.size < 2)
    args.problems.push(
      `invalid retention policy "${args.positionals.join(" ")}": specify a size, an age, one of each, or "unlimited"`,
    );
  if (limits.length === 0) return null;
  return limits.reduce<RetentionPolicy>((policy, limit) => ({ ...policy, ...limit }), UNLIMITED);
}

/** Parses one argument of `raft retention`, such as `30GB`, `12h` or `unlimited`. */
export function parseRetentionLimit(text: string): Parsed<Partial<RetentionPolicy>> {
  if (text === "unlimited") return { ok: true, value: {} };
  const [, digits = "", suffix = ""] = /^(\d{1,6}(?:\.\d{1,3})?)([a-z]+)$/i.exec(text) ?? [];
  const unit = suffix.toUpperCase();
  const bytes = Math.round(Number(digits) * (SIZE_UNIT_BYTES[unit] ?? 0));
  const ageMs = Math.round(Number(digits) * (AGE_UNIT_MS[unit] ?? 0));
  if (bytes > 0) return { ok: true, value: { bytes } };
  if (ageMs > 0) return { ok: true, value: { ageMs } };
  return parseFailure(
    'expected a size (such as 500MB or 30GB), an age (such as 12h or 30d), or "unlimited"',
  );
}

/**
 * Returns the arguments of `raft retention` that set a policy, or "" if it has no limit. A limit
 * that no argument can express is rounded up, so that the command deletes no more than the policy.
 */
export function formatPolicyArguments({ bytes, ageMs }: RetentionPolicy): string {
  return [
    ...(bytes === null ? [] : [formatLimit(bytes, SIZE_UNIT_BYTES)]),
    ...(ageMs === null ? [] : [formatLimit(ageMs, AGE_UNIT_MS).toLowerCase()]),
  ].join(" ");
}

/** Formats a limit in the largest unit that divides it, or else in the smallest that fits. */
function formatLimit(limit: number, units: Readonly<Record<string, number>>): string {
  const all = Object.entries(units);
  const fitting = all.filter(([, size]) => limit / size <= MAX_LIMIT_NUMBER);
  const [unit, size] =
    fitting.findLast(([, each]) => limit % each === 0) ?? fitting[0] ?? all.at(-1)!;
  return `${Math.min(MAX_LIMIT_NUMBER, Math.ceil(limit / (size / 1_000)) / 1_000)}${unit}`;
}

/** Describes a retention policy, and the default size limit if that applies too. */
export function formatPolicy(
  { bytes, ageMs }: RetentionPolicy,
  defaultLimitBytes: number | null = null,
): string {
  const cleaning =
    defaultLimitBytes === null
      ? ""
      : `\nOld internal entries, such as commands of the key-value store, are deleted once the log exceeds ${formatSize(defaultLimitBytes)}.`;
  const limits = [
    ...(bytes === null ? [] : [formatSize(bytes)]),
    ...(ageMs === null ? [] : [formatRetentionAge(ageMs)]),
  ];
  if (limits.length === 0)
    return `Retention policy: unlimited (user entries are never deleted).${cleaning}`;
  const whichever = limits.length > 1 ? ", whichever limit is reached first" : "";
  return `Retention policy: keep up to ${limits.join(" or ")}${whichever}.${cleaning}`;
}
