/** Runs the scripts of `raft help locks`. */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { executable, ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import {
  ELECTION_SERVICE,
  fencedCurlCommand,
  saveElectionRecipe,
} from "../support/e2e/election-recipe.ts";
import { GatewayClient, startGateway } from "../support/e2e/http-fixture.ts";
import { writeExecutable } from "../support/programs.ts";

const DOCS = join(import.meta.dirname, "../../src/docs");
const GUIDE = readFileSync(join(DOCS, "locks.md"), "utf8");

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

  it.skipIf(Bun.which("curl") === null)("send the token of raft lock with curl", async () => {
    const { api } = await startGateway(fixture, "--http-kv");
    const write = fencedCurlCommand(api);
    expect(await fixture.mustRun(["lock", "curl", "--", "sh", "-c", write])).toMatch(/"heartbeat"/);
    const stale = await fixture.run([
      "lock",
      "curl",
      "--",
      "sh",
      "-c",
      `RAFT_LOCK_TOKEN=1; ${write}`,
    ]);
    expect(stale.stderr).toContain("412");
  });

  it.skipIf(Bun.which("python3") === null)("elect a leader over HTTP", async () => {
    const { api } = await startGateway(fixture, "--http-kv");
    // The first gateway in the list is down.
    saveElectionRecipe(fixture.directory, [await GatewayClient.onFreePort(), api]);
    const path = join(fixture.directory, "greeter.py");
    writeFileSync(path, ELECTION_SERVICE);
    const client = await fixture.client({ timeoutMs: 30_000 });
    const former = fixture.start([path], { program: "python3" });
    const written = /^lock=greeter&token=(\d+) 200$/;
    const [, formerToken] = await former.waitForLine(written);
    const next = fixture.start([path], { program: "python3" });
    await until("the second instance waits", async () =>
      (await client.locks()).some(({ name, waiting }) => name === "greeter" && waiting === 1),
    );
    await former.pause();
    const [, nextToken] = await next.waitForLine(written);
    expect(Number(nextToken)).toBeGreaterThan(Number(formerToken));
    // The former leader notices the loss, and leads again after the other instance has died.
    former.resume();
    await next.kill();
    await former.waitForLine(new RegExp(`token=(?!${formerToken} )\\d+ 200$`));
    await former.stop();
  });

  it.skipIf(Bun.which("python3") === null)("stop leading if no renewal is answered", async () => {
    const { api, gateway } = await startGateway(fixture, "--http-kv");
    saveElectionRecipe(fixture.directory, [api]);
    const path = join(fixture.directory, "cut-off.py");
    const code = `import election, time
step = lambda *_: (print("step", flush=True), time.sleep(0.1))
while True: election.lead("cut-off", step); print("stopped", flush=True)`;
    writeFileSync(path, code);
    const leader = fixture.start([path], { program: "python3" });
    await leader.waitForLine(/^step$/);
    await gateway.pause();
    await leader.waitForLine(/^stopped$/);
    await Promise.all([leader.kill(), gateway.kill()]);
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
      const script = join(DOCS, "examples/each-entry.sh");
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
