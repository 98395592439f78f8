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

const MEBIBYTE = 1_048_576;

describe("raft send -", () => {
  it("appends 100,000 lines in order and reports their indexes", async () => {
    // An election would put a no-op entry between the lines, so a busy machine must not cause one.
    const made = await startCluster(3, "--election-timeout", "2s");
    const lines = Array.from({ length: 100_000 }, (_, number) => `line ${number}`);
    const stdin = lines.map((line) => `${line}\n`).join("");
    const patient = { stdin, timeoutMs: 60_000 };
    const command = ["send", "-q", "-", "--timeout", "60s"];
    const { code, stdout, stderr } = await made.run(command, patient);
    const [, first, last] =
      /^Appended 100000 entries at indexes (\d+) to (\d+) in [\d.]+ m?s\.\n$/.exec(stderr) ?? [];
    expect([code, stdout, Number(last) - Number(first)]).toEqual([0, "", 99_999]);
    expect((await made.mustRun(["log", "--raw"], { timeoutMs: 60_000 })) === stdin).toBe(true);
    await expectEqualLogs(made, Number(last));
  });

  it("accepts empty lines, invalid UTF-8, CRLF line endings and a last line without a newline", async () => {
    const made = await startCluster(3);
    const input = Buffer.concat([
      Buffer.from("\n\nolá\n"),
      Buffer.from([0xff, 0x00, 0xfe, 0x0a]),
      Buffer.from("\r\na\rb\r\nlast"),
    ]);
    const receipts = parseLog(await made.mustRun(["send", "--json", "-"], { stdin: input }));
    const log = parseLog(await made.mustRun(["log", "--json"]));
    expect(log.map(({ index }) => index)).toEqual(receipts.map(({ index }) => index));
    const bytes = log.map(({ entry, base64 }) => entry ?? Buffer.from(base64 ?? "", "base64"));
    expect(bytes).toEqual(["", "", "olá", Buffer.from([0xff, 0x00, 0xfe]), "", "a\rb", "last"]);
  });
});

describe("raft send", () => {
  it("reports an unknown outcome if the quorum is lost, and a retry with the request ID appends no duplicate", async () => {
    // With this election timeout, the leader does not step down before the commands time out.
    const made = await startCluster(3, "--election-timeout", "2s");
    // A session cannot start until the leader has committed its no-op entry. A read waits for that.
    await made.mustRun(["log"]);
    const [, ...followers] = await made.roles();
    for (const id of followers) await made.node(id).pause();
    const lines = ["send", "-", "--timeout", "1s"];
    const stdin = "q1\nq2\n";
    const asked = await Promise.all([
      made.run(["send", "Nova entrada", "--timeout", "1s"]),
      made.run(lines, { stdin: "p1\np2\n" }),
      made.run([...lines, "--request-id", "once"], { stdin }),
    ]);
    for (const id of followers) made.node(id).resume();
    expect(asked).toMatchObject([{ code: 5 }, { code: 5 }, { code: 5 }]);
    const [word = "", bare, named] = asked.map(({ stderr }) => normalizeOutput(stderr, made));
    const [what, retry, repeat = ""] = word.split("\n");
    expect(what).toMatch(
      /^error: outcome unknown: the entry was sent to node \d, which did not complete the request within T$/,
    );
    expect(retry).toContain("To retry without creating a duplicate:");
    const [, id = ""] = /^ \.\/raft send --request-id (\S+) -- "Nova entrada"$/.exec(repeat) ?? [];
    expect(bare).toMatch(
      /No input line was acknowledged, but some may be in the log\. .*:\n \.\/raft log -n 20$/,
    );
    expect(named).toMatch(/with the same input:\n \.\/raft send - --request-id once$/);
    const patient = ["--timeout", "20s", "--request-id"];
    await made.mustRun(["send", ...patient, id, "Nova entrada"]);
    await made.mustRun(["send", "-", ...patient, "once"], { stdin });
    const log = (await made.mustRun(["log", "--raw"])).trimEnd().split("\n");
    expect(log.filter((line) => !line.startsWith("p")).toSorted()).toEqual([
      ...["Nova entrada", "q1", "q2"],
    ]);
  });
});

describe("raft send --file", () => {
  it("appends a binary file of the maximum size as one entry", async () => {
    const made = await startCluster(3);
    const path = join(made.directory, "work", "a file");
    const bytes = Buffer.alloc(MEBIBYTE).map((_, at) => at * 7 + (at >> 8));
    writeFileSync(path, bytes);
    await made.mustRun(["send", "--file", "a file"]);
    const [entry] = parseLog(await made.mustRun(["log", "--json"]));
    expect(Buffer.from(entry?.base64 ?? "", "base64").equals(bytes)).toBe(true);
  });

  it("explains the error if the file is too large, empty, missing or not a regular file", async () => {
    const made = createFixture();
    const work = join(made.directory, "work");
    writeFileSync(join(work, "large"), Buffer.alloc(MEBIBYTE + 1, "line\n"));
    writeFileSync(join(work, "empty"), "");
    const refusals = [
      ["large", /cannot read the file: \S+large: the file exceeds the limit of 1048576 bytes\n$/],
      ["empty", /"empty" is empty, so there is nothing to append\n$/],
      ["nowhere", /the file "nowhere" does not exist\n$/],
      [".", /cannot read the file: \S+: not a regular file\n$/],
      ["empty/below", /cannot read the file: \S+below: ENOTDIR: not a directory\n$/],
    ] as const;
    for (const [file, sentence] of refusals)
      await expectFailure(made, ["send", "--file", file], 2, sentence);
  });
});
