/** Tests the formats and levels of the logger, and the guide that lists the log events. */

import { readFileSync } from "node:fs";
import { describe, expect, it, vi } from "vitest";
import { EVENT_LEVELS } from "../../../../src/cli/output/log-events.ts";
import {
  dropLinesIfBlocked,
  type LoggerOptions,
  type LogMessage,
  openLogger,
  parseChildLine,
  shortenPlainLine,
} from "../../../../src/cli/output/logger.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { localTime } from "../../../support/cli/sample-data.ts";

const OPTIONS: LoggerOptions = { level: "info", format: "text", node: 2, cluster: "raft" };
const timeMs = localTime(14, 5, 2) + 318;
const quorumLost: LogMessage = {
  event: "quorum.lost",
  message: "no quorum\nStart node 3:\n    raft up --id 3",
  fields: { unreachable: [1, 3] },
  timeMs,
};

function linesOf(
  records: readonly LogMessage[],
  options: Partial<LoggerOptions>,
  isTerminal = false,
) {
  const messages: string[] = [];
  const context = fakeCommandContext(fakeHost(), [], messages, isTerminal ? "" : null);
  const log = openLogger({ ...OPTIONS, ...options }, context);
  for (const record of records) log(record);
  return messages.flatMap((text) => text.split("\n"));
}

describe("logger", () => {
  it("starts each message with the time of day and a label if the output is a terminal", () => {
    expect(linesOf([quorumLost], {}, true)).toEqual([
      "14:05:02  error: no quorum",
      "  Start node 3:",
      "      raft up --id 3",
    ]);
  });

  it("starts every line in a file with the timestamp, the level and the event", () => {
    const lines = linesOf([quorumLost], {});
    expect(lines.map((line) => line.replace(/^\S+/, ""))).toEqual([
      " ERROR [quorum.lost] no quorum",
      " ERROR [quorum.lost]   Start node 3:",
      " ERROR [quorum.lost]       raft up --id 3",
    ]);
    for (const line of lines) expect(Date.parse(line.split(" ")[0] ?? "")).toBe(timeMs);
    expect(lines.map(shortenPlainLine)).toEqual(linesOf([quorumLost], {}, true));
  });

  it.each([
    [0, "2026-01-01T00:00:00.005Z"],
    [-330, "2026-01-01T05:30:00.005+05:30"],
    [210, "2025-12-31T20:30:00.005-03:30"],
  ])(
    "includes the local time zone in timestamps (UTC is %i minutes ahead)",
    (minutes, timestamp) => {
      const zone = vi.spyOn(Date.prototype, "getTimezoneOffset").mockReturnValue(minutes);
      const [line = ""] = linesOf([{ ...quorumLost, timeMs: Date.UTC(2026, 0, 1) + 5 }], {});
      zone.mockRestore();
      expect(line.split(" ")[0]).toBe(timestamp);
    },
  );

  it("shows only the first line of a brief message, except in JSON", () => {
    const brief = { ...quorumLost, fields: { brief: true } };
    expect(linesOf([brief], {}, true)).toEqual(["14:05:02  error: no quorum"]);
    expect(linesOf([brief], {})).toEqual([expect.stringMatching(/\[quorum\.lost\] no quorum$/)]);
    expect(linesOf([brief], { format: "json" }).map(parseChildLine)).toMatchObject([brief]);
  });

  it("writes one JSON object per event, even on a terminal", () => {
    const lines = linesOf([quorumLost], { format: "json" }, true);
    expect(lines.map((line): unknown => JSON.parse(line))).toEqual([
      {
        ...{ time: new Date(timeMs).toISOString(), level: "error", event: "quorum.lost" },
        ...{ node: 2, cluster: "raft", message: quorumLost.message, unreachable: [1, 3] },
      },
    ]);
  });

  it.each([
    ["error", 1],
    ["warn", 2],
    ["info", 3],
    ["debug", 4],
  ] as const)("omits the events below the configured log level: %s", (level, count) => {
    const events = ["quorum.lost", "node.paused", "node.ready", "raft.message"] as const;
    const records = events.map((event) => ({ event, message: "text" }));
    const logged = linesOf(records, { level, format: "json" }).map(parseChildLine);
    expect(logged.map(({ event }) => event)).toEqual(events.slice(0, count));
  });

  it("logs a JSON line from a child process unchanged", () => {
    const lines = linesOf([quorumLost], { format: "json" });
    expect(linesOf(lines.map(parseChildLine), { format: "json", node: null })).toEqual(lines);
  });

  it.each(["Segmentation fault", "null", '{"event":"constructor","message":"","time":"2026"}'])(
    "logs a child process's plain-text output as a process.output event: %j",
    (message) => expect(parseChildLine(message)).toEqual({ event: "process.output", message }),
  );

  it.each([
    ["the last possible time", '"time":"+275760-09-13T00:00:00Z"'],
    ["deeply nested fields", `"time":"2026","a":${"[".repeat(100_000)}${"]".repeat(100_000)}`],
  ])("treats a child's line with %s as plain text, because formatting it can fail", (_, fields) => {
    const line = `{"event":"node.ready","message":"",${fields}}`;
    expect(parseChildLine(line).event).toBe("process.output");
  });

  it("writes the warning about dropped log lines as JSON if the log format is JSON", () => {
    const context = fakeCommandContext(fakeHost(), [], []);
    let notice = "";
    context.terminal.neverBlock = async (format) => void (notice = format?.(7) ?? "");
    dropLinesIfBlocked({ ...OPTIONS, format: "json" }, context);
    expect(JSON.parse(notice)).toMatchObject({ event: "process.lines_dropped", node: 2, count: 7 });
  });
});

describe("logging guide", () => {
  it("lists every event once, with its level", () => {
    const guide = readFileSync(new URL("../../../../src/docs/logging.md", import.meta.url), "utf8");
    const listed = [...guide.matchAll(/^- `(\w+\.\w+)` \((\w+)\): \S/gm)];
    expect(listed.map(([, name, level]) => `${name} ${level}`).toSorted()).toEqual(
      Object.entries(EVENT_LEVELS)
        .map((row) => row.join(" "))
        .toSorted(),
    );
  });
});
