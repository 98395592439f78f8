/** Runs the scripts of `raft help locks`. */
import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { executable, ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { writeExecutable } from "../support/programs.ts";

const GUIDE = readFileSync(join(import.meta.dirname, "../../src/docs/locks.md"), "utf8");

let fixture: ProcessFixture;
beforeAll(async () => {
  fixture = new ProcessFixture();
  await fixture.bootstrap(1);
  const bin = join(fixture.directory, "bin");
  mkdirSync(bin);
  symlinkSync(executable, join(bin, "raft"));
  fixture.env["PATH"] = `${bin}:${fixture.env["PATH"]}`;
  fixture.env["RAFT_TIMEOUT"] = "30s";
});
afterAll(() => fixture.end());

/** Saves the first indented example of a section as an executable file, and returns its path. */
function saveExample(heading: string): string {
  const [example] = /(^ {4}.*\n)+/m.exec(GUIDE.slice(GUIDE.indexOf(`## ${heading}\n`)))!;
  const path = join(fixture.directory, heading.replaceAll(" ", "-"));
  writeExecutable(path, example.replaceAll(/^ {4}/gm, ""));
  return path;
}

describe.skipIf(process.platform !== "linux")("the scripts in raft help locks", () => {
  it.skipIf(Bun.which("python3") === null)("write under a lock", async () => {
    const service = saveExample("Protect writes with the fencing token");
    const running = fixture.start(["lock", "api", "--", "python3", service]);
    await running.waitForLine(/^Stored "heartbeat"/);
    await running.stop();
  });

  it("keep a former writer from appending to the log", async () => {
    const program = saveExample("Append to the log from one writer");
    const start = async (name: string) => {
      const writer = fixture.start([], { program });
      const isStarted = async () => (await fixture.mustRun(["log", "--raw"])).endsWith("starts\n");
      await until("the writer has started", isStarted);
      writer.write(`${name} writes\n`);
      const hasWritten = async () => !(await isStarted());
      await until("the writer has appended its line", hasWritten);
      return writer;
    };
    const [former, current] = [await start("ana"), await start("ben")];
    former.write("too late\n");
    expect((await former.exited).code).toBe(8);
    expect(await fixture.mustRun(["log", "--raw", "-n", "1"])).toBe("ben writes\n");
    await current.stop();
  });

  it("run a job only once, even if it fails and several machines start it together", async () => {
    const program = saveExample("Run a job at most once");
    const run = (key: string) => fixture.run([key, "sh", "-c", "echo ran; exit 3"], { program });
    const results = await Promise.all([run("monday"), run("monday"), run("monday")]);
    const outcomes = results.map(({ code, stdout, stderr }) => `${code} ${stdout}${stderr}`);
    expect(outcomes.toSorted()).toEqual(["0 ", "0 ", "3 ran\n"]);
    // A mistake in the command must not use up the key.
    expect((await fixture.run(["tuesday", "--", "true"], { program })).code).toBe(2);
    expect((await run("tuesday")).stdout).toBe("ran\n");
  });

  it.skipIf(Bun.which("jq") === null)(
    "process each entry, and resume after a failure",
    async () => {
      const script = saveExample("Process each entry");
      const start = (command: string) =>
        fixture.start(["lock", "hook", "--ttl", "60s", "--", script, "sh", "-c", command]);
      await fixture.mustRun(["send", "one", "two", "three"]);
      const failing = start('entry=$(jq -r .entry); [ "$entry" != two ] && echo "$entry"');
      expect((await failing.exited).code).toBe(1);
      expect(failing.stdoutLines.at(-1)).toBe("one");
      const resumed = start("jq -r .entry");
      const index = Number.parseInt(await fixture.mustRun(["send", "four"]));
      const readOffset = async () => Number(await fixture.mustRun(["kv", "get", "offsets/hook"]));
      await until("the offset is saved", async () => (await readOffset()) === index);
      await resumed.stop();
      expect(resumed.stdoutLines).toEqual(["two", "three", "four"]);
    },
  );
});
