/**
 * Tests `raft send` with input from stdin or a file. Each entry must be appended unchanged and
 * exactly once.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectEqualLogs, parseLog, expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, createFixture } from "../support/e2e/cluster-fixture.ts";
import { normalizeOutput } from "../support/e2e/normalize-output.ts";

const MAX_ENTRY_BYTES = 2_097_152;

describe("raft send - (one entry per line of standard input)", () => {
  it("appends 100,000 lines in order and reports their indexes", async () => {
    // An election would put a no-op entry between the lines, so a busy machine must not cause one.
    const fixture = await startCluster(3, "--election-timeout", "2s");
    const lines = Array.from({ length: 100_000 }, (_, number) => `line ${number}`);
    const stdin = lines.map((line) => `${line}\n`).join("");
    const withLongTimeout = { stdin, timeoutMs: 60_000 };
    const command = ["send", "-q", "-", "--timeout", "60s"];
    const { code, stdout, stderr } = await fixture.run(command, withLongTimeout);
    const [, first, last] =
      /^Appended 100000 entries at indexes (\d+) to (\d+) in [\d.]+ m?s\.\n$/.exec(stderr) ?? [];
    expect([code, stdout, Number(last) - Number(first)]).toEqual([0, "", 99_999]);
    expect((await fixture.mustRun(["log", "--raw"], { timeoutMs: 60_000 })) === stdin).toBe(true);
    await expectEqualLogs(fixture, Number(last));
  });

  it("accepts empty lines, invalid UTF-8, CRLF line endings and a last line without a newline", async () => {
    const fixture = await startCluster(3);
    const input = Buffer.concat([
      Buffer.from("\n\nolá\n"),
      Buffer.from([0xff, 0x00, 0xfe, 0x0a]),
      Buffer.from("\r\na\rb\r\nlast"),
    ]);
    const results = parseLog(await fixture.mustRun(["send", "--json", "-"], { stdin: input }));
    const log = parseLog(await fixture.mustRun(["log", "--json"]));
    expect(log.map(({ index }) => index)).toEqual(results.map(({ index }) => index));
    const bytes = log.map(({ entry, base64 }) => entry ?? Buffer.from(base64 ?? "", "base64"));
    expect(bytes).toEqual(["", "", "olá", Buffer.from([0xff, 0x00, 0xfe]), "", "a\rb", "last"]);
  });
});

describe("raft send", () => {
  it("appends no duplicate when a send is retried with its request ID after a loss of quorum", async () => {
    // With this election timeout, the leader does not step down before the commands time out.
    const fixture = await startCluster(3, "--election-timeout", "2s");
    // A session cannot start until the leader has committed its no-op entry. A read waits for that.
    await fixture.mustRun(["log"]);
    const [, ...followers] = await fixture.roles();
    for (const id of followers) await fixture.node(id).pause();
    const lines = ["send", "-", "--timeout", "1s"];
    const stdin = "q1\nq2\n";
    const results = await Promise.all([
      fixture.run(["send", "Nova entrada", "--timeout", "1s"]),
      fixture.run(lines, { stdin: "p1\np2\n" }),
      fixture.run([...lines, "--request-id", "once"], { stdin }),
    ]);
    for (const id of followers) fixture.node(id).resume();
    expect(results).toMatchObject([{ code: 5 }, { code: 5 }, { code: 5 }]);
    const [argumentError = "", stdinError, requestIdError] = results.map(({ stderr }) =>
      normalizeOutput(stderr, fixture),
    );
    const errorLines = argumentError.split("\n");
    const [headline] = errorLines;
    // The error also names the suspended nodes, if the command has noticed them in time.
    const [retry, repeat = ""] = errorLines.slice(
      errorLines.findIndex((line) => line.includes("To retry")),
    );
    expect(headline).toMatch(
      /^error: outcome unknown: the entry was sent to node \d, which did not complete the request within T$/,
    );
    expect(retry).toContain("To retry without creating a duplicate:");
    const [, id = ""] = /^ \.\/raft send --request-id (\S+) -- "Nova entrada"$/.exec(repeat) ?? [];
    expect(stdinError).toMatch(
      /No input line was acknowledged, but some may be in the log\. .*:\n \.\/raft log -n 20$/,
    );
    expect(requestIdError).toMatch(/with the same input:\n \.\/raft send - --request-id once$/);
    const withLongTimeout = ["--timeout", "20s", "--request-id"];
    await fixture.mustRun(["send", ...withLongTimeout, id, "Nova entrada"]);
    await fixture.mustRun(["send", "-", ...withLongTimeout, "once"], { stdin });
    const log = (await fixture.mustRun(["log", "--raw"])).trimEnd().split("\n");
    expect(log.filter((line) => !line.startsWith("p")).toSorted()).toEqual([
      ...["Nova entrada", "q1", "q2"],
    ]);
  });
});

describe("raft send --file", () => {
  it("appends a binary file of the maximum size as one entry", async () => {
    const fixture = await startCluster(3);
    const path = join(fixture.directory, "work", "a file");
    const bytes = Buffer.alloc(MAX_ENTRY_BYTES).map((_, i) => i * 7 + (i >> 8));
    writeFileSync(path, bytes);
    await fixture.mustRun(["send", "--file", "a file"]);
    const [entry] = parseLog(await fixture.mustRun(["log", "--json"]));
    expect(Buffer.from(entry?.base64 ?? "", "base64").equals(bytes)).toBe(true);
  });

  it("fails with a specific message if the file is too large, empty, missing or not a regular file", async () => {
    const fixture = createFixture();
    const work = join(fixture.directory, "work");
    writeFileSync(join(work, "large"), Buffer.alloc(MAX_ENTRY_BYTES + 1, "line\n"));
    writeFileSync(join(work, "empty"), "");
    const cases = [
      ["large", /cannot read the file: \S+large: the file exceeds the limit of 2097152 bytes\n$/],
      ["empty", /"empty" is empty, so there is nothing to append\n$/],
      ["nowhere", /the file "nowhere" does not exist\n$/],
      [".", /cannot read the file: \S+: not a regular file\n$/],
      ["empty/below", /cannot read the file: \S+below: ENOTDIR: not a directory\n$/],
    ] as const;
    for (const [file, message] of cases)
      await expectFailure(fixture, ["send", "--file", file], 2, message);
  });
});
