/** Tests what `raft up --detach` shows of the log file. */

import { describe, expect, it } from "vitest";
import { logTailLines } from "../../../../src/cli/up/detach.ts";

describe("logTailLines", () => {
  it("returns the last 30 lines of a node's output, with control characters escaped", () => {
    const log =
      Array.from({ length: 38 }, (_, index) => `line ${index}\n`).join("") + "\u001b[2J\n";
    const lines = logTailLines(new TextEncoder().encode(log));
    expect([lines.length, lines[0], lines.at(-1)]).toEqual([30, "line 9", "\\x1b[2J"]);
    expect(logTailLines(new Uint8Array())).toEqual([]);
  });

  it("keeps whole warnings, but only the first line of a few routine events", () => {
    const time = "2026-11-14T13:05:02.318Z";
    const kept = [
      `${time} WARN  [network.down] node 1 | no network`,
      `${time} WARN  [network.down] node 1 |   No restart is needed.`,
      `${time} INFO  [node.ready] ready`,
      JSON.stringify({ time, event: "process.failed", message: "failed" }),
    ];
    const omitted = [
      `${time} INFO  [node.ready]   To append an entry:`,
      `${time} INFO  [peer.connected] connected`,
      JSON.stringify({ time, event: "peer.connected", message: "connected" }),
    ];
    expect(logTailLines(Buffer.from([...kept, ...omitted].join("\n")))).toEqual(kept);
  });
});
