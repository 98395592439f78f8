/** Tests `RaftClient.withLock` against real nodes, and together with `raft lock`. */
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { ProcessFixture, RunningProcess, until } from "../support/e2e/cluster-fixture.ts";

const LIBRARY = fileURLToPath(new URL("../../src/index.ts", import.meta.url));
/** The longest TTL. A leftover timer of a call with this TTL would keep a program from exiting. */
const LONG_TTL_MS = 600_000;

/** The shared cluster has one node, because on a busy machine three would hold elections. */
let fixture: ProcessFixture;
beforeAll(async () => {
  fixture = new ProcessFixture();
  await fixture.bootstrap(1);
});
afterAll(() => fixture.end());

/** Starts a program that runs the statements in `body` with a connected `client`. */
function startProgram(name: string, body: string): RunningProcess {
  const path = join(fixture.directory, `${name}.mjs`);
  writeFileSync(
    path,
    `import { RaftClient, unauthenticatedKey } from ${JSON.stringify(LIBRARY)};
    const client = await RaftClient.connect({
      key: unauthenticatedKey("${fixture.cluster}"),
      loopbackOnly: true,
      multicastPort: ${fixture.multicastPort},
      timeoutMs: 30_000,
    });
    ${body}`,
  );
  const program = new RunningProcess(spawn(process.execPath, [path]));
  onTestFinished(async () => await program.kill());
  return program;
}

async function expectExit(program: RunningProcess, lines: readonly string[]): Promise<void> {
  await until("the program exits by itself", () => !program.isRunning, 25_000);
  expect([(await program.exited).code, program.lines]).toEqual([0, lines]);
}

describe("RaftClient.withLock", () => {
  it("excludes `raft lock`, which gets a higher token after the callback has ended", async () => {
    const client = await fixture.client({ userHost: "cleo@lab-09", timeoutMs: 30_000 });
    const work = async (_: AbortSignal, token: number) => {
      const waiter = fixture.start(["lock", "first", "--", "printenv", "RAFT_LOCK_TOKEN"]);
      await waiter.waitForLine(new RegExp(`^Waiting for lock .* cleo@lab-09 .*token ${token}\\)`));
      await client.kv.put("fenced", "yes", { lock: { name: "first", token } });
      expect(waiter.stdoutLines).toEqual([]);
      return { waiter, token };
    };
    const { waiter, token } = await client.withLock("first", work, { ttlMs: LONG_TTL_MS });
    expect((await waiter.exited).code).toBe(0);
    expect(Number(waiter.stdoutLines[0])).toBeGreaterThan(token);
  });

  it("waits until the command of `raft lock` has exited", async () => {
    const client = await fixture.client({ timeoutMs: 30_000 });
    const script = "echo token $RAFT_LOCK_TOKEN; exec sleep 600";
    const holder = fixture.start(["lock", "second", "--ttl", "600s", "--", "sh", "-c", script]);
    const [, heldToken] = await holder.waitForLine(/^token (\d+)$/);
    await expect(client.withLock("second", () => {}, { waitMs: 0 })).rejects.toMatchObject({
      code: "LOCK_BUSY",
      details: { lock: { token: Number(heldToken) } },
    });
    const waiting = client.withLock("second", (_, token) => token, { ttlMs: LONG_TTL_MS });
    await until("the call waits", async () =>
      (await client.locks()).some((lock) => lock.waiting > 0),
    );
    await holder.stop();
    expect(await waiting).toBeGreaterThan(Number(heldToken));
  });

  it("aborts the signal of a callback that blocks the event loop", async () => {
    const program = startProgram(
      "blocking",
      `const spin = (signal) => { while (!signal.aborted); };
      const blocking = client.withLock("blocking", spin, { ttlMs: 5_000 });
      await blocking.catch((error) => console.log(error.code));
      await client.close();`,
    );
    await expectExit(program, ["LEASE_LOST"]);
  });

  it("lets a program exit after close(), with calls that are finished, holding and waiting", async () => {
    const program = startProgram(
      "closing",
      `const options = { ttlMs: ${LONG_TTL_MS}, waitMs: 600_000 };
      console.log(await client.withLock("closing", () => "finished", options));
      const holding = client.withLock("closing", async (signal) => {
        const waiting = client.withLock("closing", () => {}, options).catch((error) => error.code);
        await client.locks();
        await client.close();
        console.log(await waiting, signal.aborted);
      }, options);
      await holding.catch((error) => console.log(error.code));`,
    );
    await expectExit(program, ["finished", "CLOSED true", "LEASE_LOST"]);
  });
});
