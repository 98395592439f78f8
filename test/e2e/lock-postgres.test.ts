/** Runs PostgreSQL under `raft lock`, behind a shell script, while the cluster is disturbed. */
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { DEFAULT_TTL_MS } from "../../src/base/limits.ts";
import type { RaftClient } from "../../src/client/client.ts";
import {
  mustRun,
  type ProcessFixture,
  startCluster,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { signalProcessChain, untilChildExecs } from "../support/e2e/lock-writer.ts";
import { isAlive } from "../bench/process-use.ts";
import { postgresBinDirectory } from "../support/etcd/patroni-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import { writeExecutable } from "../support/programs.ts";

const IS_LARGE = process.env["RAFT_TEST_LARGE"] === "1";
const ROUNDS = IS_LARGE ? 10 : 1;
/** The share of its default quota to which the store is filled. */
const FILL_FRACTION = IS_LARGE ? 0.52 : 0.05;
const STEP_TIMEOUT_MS = 120_000;

/** A start script without `exec`, whose shell exits as soon as it gets SIGTERM. */
const SCRIPT = `#!/bin/sh
cd "$(dirname "$0")"
run() { setpriv --reuid postgres --regid postgres --clear-groups "$@"; }
[ -d data ] || run ${postgresBinDirectory}/initdb --no-sync data >/dev/null
run ${postgresBinDirectory}/postgres -D data -c listen_addresses= -k "$PWD"
echo "PostgreSQL has exited"
`;

async function fill({ kv }: RaftClient): Promise<void> {
  const value = "x".repeat(200);
  const write = (batch: number) =>
    kv.transaction({
      success: Array.from({ length: 100 }, (_, n) => ({ put: `item/${batch}/${n}`, value })),
    });
  for (let batch = 0; ;) {
    await Promise.all(Array.from({ length: 20 }, () => write(batch++)));
    const { dataBytes, quotaBytes } = await kv.quota();
    if (dataBytes >= FILL_FRACTION * quotaBytes) return;
  }
}

/** Holds another lock as `raft lock` does, and reports its longest time without a renewal. */
async function observeRenewals(client: RaftClient): Promise<() => number> {
  const stopping = new AbortController();
  onTestFinished(() => stopping.abort());
  const { signal } = stopping;
  const contender = client.lockContender("observer", DEFAULT_TTL_MS, () => performance.now());
  const result = await contender.acquire({ deadlineMs: Infinity, signal });
  if (result.type === "busy") throw new Error("the lock of the observer is held");
  let lastSentMs = result.lock.confirmedMs;
  let longestMs = 0;
  const readLongestMs = () => (longestMs = Math.max(longestMs, performance.now() - lastSentMs));
  const onRenewed = (sentMs: number): void => {
    readLongestMs();
    lastSentMs = Math.max(lastSentMs, sentMs);
  };
  contender.hold(result.lock, { signal, onRenewed, onLost() {} });
  return readLongestMs;
}

/** Applies each fault once, and only after `raft status --check` has succeeded. */
async function disturb(fixture: ProcessFixture): Promise<void> {
  const check = async () => {
    await fixture.runUntil(["status", "--check"], 0, STEP_TIMEOUT_MS);
    return fixture.roles();
  };
  const [killed] = await check();
  await fixture.node(killed).kill();
  await fixture.leader();
  fixture.restart(killed);
  for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
    const leader = fixture.node((await check())[0]);
    const service = await untilChildExecs(leader.pid, STEP_TIMEOUT_MS);
    leader.expectCrash(/the store service/);
    signalProcessChain(leader.pid, [1], signal);
    await until("the node has replaced its service", () => !isAlive(service), STEP_TIMEOUT_MS);
  }
  for (const id of (await check()).toReversed()) {
    await fixture.node(id).stop();
    fixture.restart(id);
    await check();
  }
}

describe("PostgreSQL under raft lock", () => {
  it(
    "runs through failures and a rolling restart, and passes the lock on after a clean shutdown",
    { timeout: (ROUNDS + 2) * 2 * STEP_TIMEOUT_MS },
    async ({ skip }) => {
      skip(process.getuid?.() !== 0, "needs root");
      skip(postgresBinDirectory === undefined, "needs the Debian package postgresql");
      const directory = temporaryDirectory("postgres");
      const script = join(directory, "start.sh");
      writeExecutable(script, SCRIPT);
      mustRun("chown", ["postgres", directory]);
      const fixture = await startCluster(3);
      const client = await fixture.client({ timeoutMs: STEP_TIMEOUT_MS });
      await fill(client);
      // The namespace takes the shared memory of a killed server with it.
      const start = () =>
        fixture.start(["lock", "db", "--", script], { wrapper: ["unshare", "--ipc"] });
      const holder = start();
      await holder.waitForLine(/ready to accept connections/, STEP_TIMEOUT_MS);
      const waiter = start();
      await waiter.waitForLine(/^Waiting for lock/);
      const readLongestMs = await observeRenewals(client);

      for (let round = 1; round <= ROUNDS; round++) {
        await disturb(fixture);
        console.log(`round ${round}: at most ${readLongestMs().toFixed()} ms without a renewal`);
        expect(holder.lines.join("\n")).not.toMatch(/^warning|shutdown request/m);
      }

      // PostgreSQL's own shutdown would wait for this session.
      const login = ["-h", directory, "-U", "postgres"];
      const session = fixture.start(login, {
        program: join(postgresBinDirectory!, "psql"),
        wrapper: ["setpriv", "--reuid", "postgres"],
      });
      session.write("select 'connected';\n");
      await session.waitForLine(/connected/);
      await holder.stop();
      const stoppedMs = performance.now();
      await waiter.waitForLine(/^Acquired lock/);
      console.log(`the waiter started after ${(performance.now() - stoppedMs).toFixed()} ms`);
      expect(holder.lines.at(-1)).toMatch(/database system is shut down/);
      await waiter.waitForLine(/database system was shut down at/);
      await waiter.waitForLine(/ready to accept connections/);
      await waiter.stop();
    },
  );
});
