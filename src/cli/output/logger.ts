/**
 * The logger of `raft up` and `raft http`. consola filters the events by level and passes them to
 * one of three reporters:
 *
 *     terminal   14:05:02  warning: MESSAGE
 *     plain      2026-11-14T14:05:02.318+01:00 WARN  [peer.unreachable] MESSAGE
 *     JSON       {"time":"2026-11-14T13:05:02.318Z","level":"warn","event":"peer.unreachable",...}
 *
 * A child process always logs JSON. Its parent parses each line and logs it again in its own
 * format.
 */

import { type ConsolaReporter, createConsola, LogLevels, type LogObject } from "consola/core";
import { formatList } from "../../base/lists.ts";
import { type Parsed, parseFailure } from "../../base/parse.ts";
import type { NodeId, WallMs } from "../../base/types.ts";
import { labeled } from "../../diagnostics/format.ts";
import { formatTimestamp } from "../../base/os/clock.ts";
import { formatTimeOfDay } from "../../base/text.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import type { CommandContext } from "../command.ts";
import {
  EVENT_LEVELS,
  type EventName,
  LOG_FORMATS,
  LOG_LEVELS,
  type LogFormat,
  type LogLevel,
} from "./log-events.ts";
import { formatDroppedNotice } from "./output-thread.ts";
import { createDatedPrinter } from "./terminal.ts";

/** One event, ready to be logged. */
export interface LogMessage {
  readonly event: EventName;
  /** The human-readable message, which may have several lines. */
  readonly message: string;
  /**
   * Additional fields for the JSON format. `node` and `cluster` override those of the logger. If
   * `brief` is true, the text formats show only the first line of the message.
   */
  readonly fields?: Readonly<Record<string, unknown>>;
  /** The time of the event. The default is the time at which it is logged. */
  readonly timeMs?: WallMs;
}

/** Returns the part of a record's message that the text formats show. */
export function textOf({ message, fields }: Pick<LogMessage, "message" | "fields">): string {
  return fields?.["brief"] === true ? message.split("\n", 1).join() : message;
}

/** Logs a record, unless the level of its event is below the configured level. */
export type Logger = (record: LogMessage) => void;

/** The logging options that the user chose. */
export interface LogSettings {
  readonly level: LogLevel;
  readonly format: LogFormat;
}

/** The logging options, and the origin of the events. */
export interface LoggerOptions extends LogSettings {
  /** The ID of the node that logs the events. Null if this process runs no node itself. */
  readonly node: NodeId | null;
  /** The name of the cluster. Null if the process has not determined its cluster yet. */
  readonly cluster: string | null;
  /** True if each line of text starts with a node ID, because several nodes share the output. */
  readonly showsNode?: boolean;
}

/** The names of the options that configure the log. */
export type LogOption = "log-level" | "log-format" | "verbose";

/**
 * Reads `--log-level`, `--log-format` and `--verbose`. Adds invalid values to the reader's
 * problems.
 */
export function readLogSettings(reader: ArgumentReader<LogOption>): LogSettings {
  const level = reader.read("log-level", parseChoice(LOG_LEVELS), "info" as const);
  const format = reader.read("log-format", parseChoice(LOG_FORMATS), "text" as const);
  return { level: reader.isEnabled("verbose") ? "debug" : level, format };
}

function parseChoice<Word extends string>(
  choices: readonly Word[],
): (text: string) => Parsed<Word> {
  return (text) => {
    const choice = choices.find((candidate) => candidate === text.toLowerCase());
    return choice === undefined
      ? parseFailure(`expected ${formatList(choices, "or")}`)
      : { ok: true, value: choice };
  };
}

/**
 * Creates a logger that writes to standard error. If the command later fails, its error is also
 * written through this logger.
 */
export function openLogger(options: LoggerOptions, context: CommandContext): Logger {
  const { terminal, clock } = context;
  const isForTerminal = options.format === "text" && terminal.stderrIsTerminal;
  const write = isForTerminal ? createDatedPrinter(terminal, clock) : terminal.writeLine;
  const format = chooseFormat(options, context);
  const reporter: ConsolaReporter = { log: (entry) => write(format(toLine(entry), options)) };
  // Disable consola's throttling, which would delay and reword repeated messages. The code that
  // produces the events already limits repetitions.
  const consola = createConsola({
    level: LogLevels[options.level],
    throttle: 0,
    reporters: [reporter],
  });
  const log: Logger = ({ event, message, fields = {}, timeMs = clock.wallMs() }) =>
    consola[EVENT_LEVELS[event]]({ tag: event, date: new Date(timeMs), args: [message, fields] });
  context.interceptFailures(({ message, exitCode }, stack) => {
    if (message !== "") log({ event: "process.failed", message, fields: { exitCode, stack } });
  });
  return log;
}

/**
 * Prevents a blocked output from stalling this process. Lines that do not fit the buffer are
 * dropped, and a line in the logger's format reports their number at any log level.
 */
export function dropLinesIfBlocked(options: LoggerOptions, context: CommandContext): void {
  const format = chooseFormat(options, context);
  const event = "process.lines_dropped";
  void context.terminal.neverBlock((count) => {
    const message = formatDroppedNotice(count);
    const timeMs = context.clock.wallMs();
    return format(
      { timeMs, level: EVENT_LEVELS[event], event, message, fields: { count } },
      options,
    );
  });
}

/** The latest time that a log line can have, which is the end of the year 9999. */
const MAX_TIME_MS = Date.UTC(10_000, 0);

/**
 * Parses a line from the standard error of a child process. A line that the child's logger did not
 * write, such as a crash report of the runtime, becomes a `process.output` event.
 */
export function parseChildLine(line: string): LogMessage {
  try {
    const {
      time,
      level: _,
      event,
      message,
      ...fields
    } = JSON.parse(line) as Record<string, unknown>;
    const timeMs = Date.parse(String(time));
    const isValidTime = timeMs >= 0 && timeMs <= MAX_TIME_MS;
    // Formatting the line must not fail later, where the error would stop this process.
    JSON.stringify(fields);
    if (isEventName(event) && typeof message === "string" && isValidTime)
      return { event, message, fields, timeMs };
  } catch {
    // The line is not a JSON object, or is nested too deeply.
  }
  return { event: "process.output", message: line };
}

function isEventName(value: unknown): value is EventName {
  return typeof value === "string" && Object.hasOwn(EVENT_LEVELS, value);
}

/** An event that has passed the level filter. */
interface LogLine {
  readonly timeMs: WallMs;
  readonly level: string;
  readonly event: string;
  readonly message: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

type LineFormatter = (line: LogLine, options: LoggerOptions) => string;

function toLine({ date, type, tag, args }: LogObject): LogLine {
  const [message, fields] = args as [string, LogLine["fields"]];
  return { timeMs: date.getTime(), level: type, event: tag, message, fields };
}

function chooseFormat({ format }: LogSettings, { terminal }: CommandContext): LineFormatter {
  if (format === "json") return formatJson;
  return terminal.stderrIsTerminal ? formatForTerminal : formatPlain;
}

const formatJson: LineFormatter = (
  { timeMs, level, event, message, fields },
  { node, cluster },
) => {
  const time = new Date(timeMs).toISOString();
  return JSON.stringify({ time, level, event, node, cluster, message, ...fields });
};

const formatPlain: LineFormatter = (line, options) => {
  const level = line.level.toUpperCase().padEnd("ERROR".length);
  const prefix = `${formatTimestamp(line.timeMs)} ${level} [${line.event}] ${nodeLabel(line, options)}`;
  const [first, ...rest] = textOf(line)
    .split("\n")
    .filter((text) => text !== "");
  return [`${prefix}${first ?? ""}`, ...rest.map((text) => `${prefix}  ${text}`)].join("\n");
};

const formatForTerminal: LineFormatter = (line, options) => {
  const { level } = line;
  const message = textOf(line);
  const prefix = `${nodeLabel(line, options)}${formatTimeOfDay(new Date(line.timeMs))}  `;
  const label = level === "warn" ? "warning" : level === "error" ? level : null;
  return prefix + (label === null ? message.replaceAll("\n", "\n  ") : labeled(label, message));
};

function nodeLabel({ fields: { node } }: LogLine, { showsNode }: LoggerOptions): string {
  return showsNode === true && typeof node === "number" ? `node ${node} | ` : "";
}

const PLAIN_LINE =
  /^\d{4}-\d\d-\d\dT(\d\d:\d\d:\d\d)\S+ ([A-Z]+) +\[([\w.]+)\] (node \d+ \| )?(.*)$/;

/**
 * Returns the event of a line in a log file, and whether the line continues a message. Returns null
 * for any other line, such as a crash report of the runtime.
 */
export function classifyLine(line: string): { event: EventName; continues: boolean } | null {
  const [, , , event = parseChildLine(line).event, , text = ""] = PLAIN_LINE.exec(line) ?? [];
  if (!isEventName(event) || event === "process.output") return null;
  return { event, continues: text.startsWith("  ") };
}

/**
 * Converts a log line from the plain format (for files) to the shorter format for terminals.
 * Returns any other line unchanged.
 */
export function shortenPlainLine(line: string): string {
  const [, time, level, , node = "", text = ""] = PLAIN_LINE.exec(line) ?? [];
  if (time === undefined) return line;
  if (text.startsWith("  ")) return text;
  return `${node}${time}  ${level === "WARN" ? "warning: " : level === "ERROR" ? "error: " : ""}${text}`;
}
