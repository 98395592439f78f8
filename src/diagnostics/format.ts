/** Numbers, times and lists as a person reads them, words as this machine's shell does. Pure: value
 *  -> text, in the local time zone. */

import { type Address, splitUserHost } from "../base/hosts.ts";
import { shellQuote as quoteFor } from "../base/text.ts";
import type { RetentionPolicy, NodeId, WallMs } from "../base/types.ts";
import { formatHourAndMinute, formatTimeOfDay } from "../os/clock.ts";
import { DAY_MS, HOUR_MS } from "./durations.ts";

/** Another node as a person knows it: "node 2 (ana@lab-08, 10.0.0.8)". */
export interface PeerName {
  readonly id: NodeId;
  readonly userHost: string | null;
  readonly address: Address | null;
  /** Where its data is; null: in the usual place, or nobody knows. */
  readonly dataDir: string | null;
}

/** The caveat for a report of a missing quorum, if the unreachable voters could form one. */
export const PARTITION_CAVEAT =
  "If the network is partitioned, the unreachable nodes may still have a leader and accept writes.";

const MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const NUMBER_WORDS = [
  "none",
  "one",
  "two",
  "three",
  "four",
  "five",
  "six",
  "seven",
  "eight",
  "nine",
];

const MAX_LISTED_ITEMS = 3;

/** Returns the first 8 hex digits of a cluster ID, as messages show it. */
export function shortId(clusterId: string): string {
  return clusterId.slice(0, 8);
}

/** "14 Nov 14:05" */
export function formatDayAndTime(wallMs: WallMs): string {
  return `${formatDay(wallMs)} ${formatHourAndMinute(wallMs)}`;
}

/** "14 Nov" */
export function formatDay(wallMs: WallMs): string {
  const date = new Date(wallMs);
  return `${date.getDate()} ${MONTHS[date.getMonth()] ?? ""}`;
}

/** The time of day, with the day before it when that was more than a day ago. */
export function formatPastTime(wallMs: WallMs, nowMs: WallMs): string {
  return nowMs - wallMs < DAY_MS
    ? formatTimeOfDay(wallMs)
    : `${formatDay(wallMs)} ${formatTimeOfDay(wallMs)}`;
}

/** Formats a retention age in whole days if possible, and otherwise in hours: "30 days". */
export function formatRetentionAge(ageMs: number): string {
  const [count, unit] = ageMs % DAY_MS === 0 ? [ageMs / DAY_MS, "day"] : [ageMs / HOUR_MS, "hour"];
  return formatCount(Number(count.toFixed(1)), unit);
}

/** A word to be typed on this machine. */
export function shellQuote(word: string): string {
  return quoteFor(word, process.platform);
}

const SIZE_UNITS = ["bytes", "kB", "MB", "GB", "TB"];

/** "512 MB", "1.5 GB": in steps of a thousand, as disks are sold. */
export function formatSize(bytes: number): string {
  let value = bytes;
  let unit = 0;
  for (; value >= 999.5 && unit < SIZE_UNITS.length - 1; unit += 1) value /= 1_000;
  return `${value < 9.95 ? Number(value.toFixed(1)) : Math.round(value)} ${SIZE_UNITS[unit]}`;
}

/** Formats the limits of a retention policy: "maximum size 30 GB, maximum age 30 days". */
export function formatRetentionPolicy({ bytes, ageMs }: RetentionPolicy): string {
  const limits = [
    ...(bytes === null ? [] : [`maximum size ${formatSize(bytes)}`]),
    ...(ageMs === null ? [] : [`maximum age ${formatRetentionAge(ageMs)}`]),
  ];
  return limits.length === 0 ? "retain all entries" : limits.join(", ");
}

/** Formats a count with its noun: "1 voter", "3 voters". */
export function formatCount(count: number, singular: string, plural = `${singular}s`): string {
  return `${count} ${count === 1 ? singular : plural}`;
}

/** Converts the first letter to uppercase. */
export function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** "1 entry", "42 entries" */
export function formatEntryCount(count: number): string {
  return formatCount(count, "entry", "entries");
}

/** The first of a list that strangers can make as long as they like; then how many more there are,
 *  and the command that shows them. */
export function abbreviateList(items: readonly string[], command: string): readonly string[] {
  const omitted = items.length - MAX_LISTED_ITEMS;
  return omitted <= 0
    ? items
    : [...items.slice(0, MAX_LISTED_ITEMS), `and ${omitted} more (run '${command}' to list them)`];
}

/** "one" to "nine", then digits; "none" for 0. */
export function spellNumber(count: number): string {
  return NUMBER_WORDS[count] ?? String(count);
}

/** Formats a user or host name that another machine supplied. A name with unusual characters is
 *  quoted, after `noun` if one is given, so that it cannot be mistaken for part of the message. */
export function formatRemoteName(name: string, noun?: string): string {
  if (/^[\p{L}\p{N} ._@-]*$/u.test(name)) return name;
  const quoted = `"${name.replaceAll('"', '\\"')}"`;
  return noun === undefined ? quoted : `${noun} ${quoted}`;
}

/** "node 2 (ana@lab-08)", with its address on request. */
export function formatPeer(peer: PeerName, withAddress = false): string {
  const name = peer.userHost === null ? null : formatRemoteName(peer.userHost);
  const details = [name, withAddress ? (peer.address?.host ?? null) : null].filter(
    (part) => part !== null,
  );
  return details.length === 0 ? `node ${peer.id}` : `node ${peer.id} (${details.join(", ")})`;
}

/** Names the machine of a node: "lab-08 (10.0.0.8)". */
export function formatHost({ userHost, address }: PeerName, withAddress = true): string {
  const { host } = splitUserHost(userHost ?? "");
  if (host === "") return address?.host ?? "its machine";
  const name = formatRemoteName(host, "host");
  return withAddress && address !== null ? `${name} (${address.host})` : name;
}

/** "on lab-08 (10.0.0.8)" */
export function onHost(peer: PeerName, withAddress = true): string {
  return `on ${formatHost(peer, withAddress)}`;
}

/**
 * Formats a message for a terminal: `label: first line`, with the remaining lines indented.
 *
 * The first line of a message says what happened. It starts in lowercase and has no final period.
 * Further lines are full sentences, or commands (see {@link advice}).
 */
export function labeled(label: "error" | "warning" | "note", message: string): string {
  return `${label}: ${indentContinuation(message)}`;
}

/** Formats a message without a label: the first line becomes a sentence, and the remaining lines
 *  are indented. */
export function asParagraph(message: string): string {
  const [first = "", ...rest] = message.split("\n");
  // A line can start with a host name, a path or a flag, whose case must not change.
  const text = /^[a-z]+[ ,]/.test(first) ? capitalize(first) : first;
  const sentence = /[.:?]$/.test(text) ? text : `${text}.`;
  return indentContinuation([sentence, ...rest].join("\n"));
}

/** Returns `sentence`, which should end in a colon, followed by each command on its own line. */
export function advice(sentence: string, ...commands: readonly string[]): string {
  return [sentence, ...commands.map((command) => `    ${command}`)].join("\n");
}

/** Joins the lines of a message, leaving out those that are false. */
export function lines(...parts: readonly (string | false)[]): string {
  return parts.filter((part) => part !== false).join("\n");
}

function indentContinuation(message: string): string {
  return message.replace(/\n(?=.)/g, "\n  ");
}
