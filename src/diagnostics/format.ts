/**
 * Formats the parts of user-facing messages: numbers, times, hosts and the layout of a message.
 * Times are in the local time zone. Performs no I/O.
 */

import { type Address, splitUserHost } from "../base/hosts.ts";
import { capitalize, formatTimeOfDay, shellQuote as quoteFor } from "../base/text.ts";
import type { RetentionPolicy, NodeId, WallMs } from "../base/types.ts";
import { formatHourAndMinute } from "../base/os/clock.ts";
import { DAY_MS, HOUR_MS } from "./durations.ts";

/** The details that identify a node in a message, as in "node 2 (ana@lab-08, 10.0.0.8)". */
export interface PeerName {
  readonly id: NodeId;
  /** The user and machine that run the node, such as "ana@lab-08". Null if they are not known. */
  readonly userHost: string | null;
  /** The node's network address. Null if it is not known. */
  readonly address: Address | null;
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

/** Formats a date and a time of day, such as "14 Nov 14:05". */
export function formatDayAndTime(wallMs: WallMs): string {
  return `${formatDay(wallMs)} ${formatHourAndMinute(wallMs)}`;
}

/** Formats a date without the year, such as "14 Nov". */
export function formatDay(wallMs: WallMs): string {
  const date = new Date(wallMs);
  return `${date.getDate()} ${MONTHS[date.getMonth()] ?? ""}`;
}

/** Formats a past time as a time of day. Adds the date if that time was at least 24 hours ago. */
export function formatPastTime(wallMs: WallMs, nowMs: WallMs): string {
  return nowMs - wallMs < DAY_MS
    ? formatTimeOfDay(new Date(wallMs))
    : `${formatDay(wallMs)} ${formatTimeOfDay(new Date(wallMs))}`;
}

/** Formats a retention age in whole days if possible, and otherwise in hours: "30 days". */
export function formatRetentionAge(ageMs: number): string {
  const [count, unit] = ageMs % DAY_MS === 0 ? [ageMs / DAY_MS, "day"] : [ageMs / HOUR_MS, "hour"];
  return formatCount(Number(count.toFixed(1)), unit);
}

/** Quotes a command-line argument, if necessary, for the shell of this operating system. */
export function shellQuote(word: string): string {
  return quoteFor(word, process.platform);
}

const SIZE_UNITS = ["bytes", "kB", "MB", "GB", "TB"];

/** Formats a size such as "512 MB" or "1.5 GB". Uses powers of 1,000, as disk manufacturers do. */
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

/** Formats a number of entries, such as "1 entry" or "42 entries". */
export function formatEntryCount(count: number): string {
  return formatCount(count, "entry", "entries");
}

/**
 * Shortens a list to its first three items, and adds an item that names the `command` that shows
 * the rest. Use it for lists that unauthenticated senders can make arbitrarily long.
 */
export function abbreviateList(items: readonly string[], command: string): readonly string[] {
  const omitted = items.length - MAX_LISTED_ITEMS;
  return omitted <= 0
    ? items
    : [...items.slice(0, MAX_LISTED_ITEMS), `and ${omitted} more (run '${command}' to list them)`];
}

/**
 * Returns the word for a number from one to nine, "none" for zero, and digits for larger numbers.
 */
export function spellNumber(count: number): string {
  return NUMBER_WORDS[count] ?? String(count);
}

/**
 * Formats a user or host name that another machine supplied. A name with unusual characters is
 * quoted, after `noun` if one is given, so that it cannot be mistaken for part of the message.
 */
export function formatRemoteName(name: string, noun?: string): string {
  if (/^[\p{L}\p{N} ._@-]*$/u.test(name)) return name;
  const quoted = `"${name.replaceAll('"', '\\"')}"`;
  return noun === undefined ? quoted : `${noun} ${quoted}`;
}

/**
 * Formats a node with its user and host name, such as "node 2 (ana@lab-08)". Adds the IP address if
 * `withAddress` is true.
 */
export function formatPeer(peer: PeerName, withAddress = false): string {
  const name = peer.userHost === null ? null : formatRemoteName(peer.userHost);
  const details = [name, withAddress ? (peer.address?.host ?? null) : null].filter(
    (part) => part !== null,
  );
  return details.length === 0 ? `node ${peer.id}` : `node ${peer.id} (${details.join(", ")})`;
}

/**
 * Formats the machine of a node, such as "lab-08 (10.0.0.8)". Returns "its machine" if neither the
 * name nor the address is known.
 */
export function formatHost({ userHost, address }: PeerName, withAddress = true): string {
  const { host } = splitUserHost(userHost ?? "");
  if (host === "") return address?.host ?? "its machine";
  const name = formatRemoteName(host, "host");
  return withAddress && address !== null ? `${name} (${address.host})` : name;
}

/** Formats the phrase that says where a node runs, such as "on lab-08 (10.0.0.8)". */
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

/**
 * Formats a message without a label: the first line becomes a sentence, and the remaining lines are
 * indented.
 */
export function asParagraph(message: string): string {
  return indentContinuation(asSentences(message));
}

/** Turns a message into lines that can follow the first line of another message. */
export function asSentences(message: string): string {
  const [first = "", ...rest] = message.split("\n");
  // A line can start with a host name, a path or a flag, whose case must not change.
  const text = /^[a-z]+[ ,]/.test(first) ? capitalize(first) : first;
  const sentence = /[.:?]$/.test(text) ? text : `${text}.`;
  return [sentence, ...rest].join("\n");
}

/** Returns `sentence`, which should end in a colon, followed by each command on its own line. */
export function advice(sentence: string, ...commands: readonly string[]): string {
  return [sentence, ...commands.map((command) => `    ${command}`)].join("\n");
}

/**
 * Joins the lines of a message. Omits any argument that is `false`, so that a caller can write
 * `condition && "text"`.
 */
export function lines(...parts: readonly (string | false)[]): string {
  return parts.filter((part) => part !== false).join("\n");
}

function indentContinuation(message: string): string {
  return message.replace(/\n(?=.)/g, "\n  ");
}
