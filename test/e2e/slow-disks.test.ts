/** Tests a real cluster in which every disk sync is slow. `RAFT_SYNC_MS` sets their duration. */
import { describe, expect, it, onTestFinished } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { createFixture, until, waitForText } from "../support/e2e/cluster-fixture.ts";
import type { ProcessFixture } from "../support/e2e/process-fixture.ts";
import { canTrace, injectSyscallFault } from "../support/e2e/strace.ts";

const SYNC_MS = Number(process.env["RAFT_SYNC_MS"] ?? 1_000);
/** A timeout that outlasts a failover on slow disks, even on a busy machine. */
const PATIENT = ["--timeout", "28s"];

if (!canTrace) console.warn("skipped: slow disks (the test needs root and strace)");

/**
 * Makes a change with the default timeouts, and returns the output. Repeats the command while it
 * changes nothing, because a busy machine can take over 2 s to find the leader. An unknown outcome
 * fails the test.
 */
async function change(fixture: ProcessFixture, ...args: string[]): Promise<string> {
  const result = await until(`raft ${args.join(" ")} reaches the leader`, async () => {
    const attempt = await fixture.run(args);
    return attempt.code === 3 || attempt.code === 4 ? null : attempt;
  });
  expect(result).toMatchObject({ code: 0 });
  return result.stdout;
}

describe.runIf(canTrace)("a cluster with slow disks on all nodes", () => {
  it("accepts writes, explains its timeout, and changes its leader and its members", async () => {
    const fixture = createFixture();
    const [port] = await freePorts(1);
    for (const id of [1, 2, 3]) fixture.up(id, ...(id === 1 ? ["--etcd", String(port)] : []));
    await fixture.ready();
    await fixture.mustRun(["kv", "put", "disk", "fast", ...PATIENT]);
    const delay = `delay_enter=${SYNC_MS * 1_000}`;
    for (const node of fixture.nodes)
      onTestFinished(await injectSyscallFault(node, "fsync,fdatasync", delay));

    await fixture.mustRun(["send", "first", ...PATIENT]);
    await fixture.mustRun(["kv", "put", "disk", "slow", ...PATIENT]);
    await fixture.mustRun(["lock", "job", "--ttl", "30s", "--", "true"]);
    await waitForText(fixture.node((await fixture.leader()).id), /lengthened the election timeout/);
    await fixture
      .start(["status", "-v"])
      .waitForLine(/Node \d has lengthened its election timeout to \d+ ms, because/);
    expect((await fixture.run(["status", "--json"])).stdout).toMatch(
      /"electionTimeoutMs":\d{4},"electionTimeoutReason":"\w/,
    );

    const successor = Number.parseInt(await change(fixture, "transfer-leader"));
    await fixture.mustRun(["send", "second", ...PATIENT]);
    await fixture.node(successor).kill();
    await fixture.mustRun(["send", "third", ...PATIENT]);
    await change(fixture, "members", "remove", String(successor));
    expect(await fixture.mustRun(["log", ...PATIENT])).toMatch(/first[^]*second[^]*third/);
  });
});
