/**
 * Tests the proposals, reads and life cycle of a state machine's replicas, on a simulated cluster.
 */

import { beforeEach, describe, expect, it, vi } from "vitest";
import type { RaftError } from "../../src/client/errors.ts";
import type { StateMachine } from "../../src/client/state-machine/types.ts";
import { HEALTHY_LINK } from "../../src/teaching/simulator/network.ts";
import {
  JOURNAL,
  type Journal,
  JournalFixture,
  longLines,
} from "../support/simulator/journal-fixture.ts";
import { SMALL_LOG_LIMITS } from "../support/simulator/plan.ts";
import { recoverOn } from "../support/simulator/recovery-commands.ts";

let fixture: JournalFixture;

beforeEach(async () => {
  fixture = await JournalFixture.start();
});

function lastIndex(): number {
  return fixture.scenario.replica(fixture.scenario.leader()!.id).log.lastIndex;
}

/**
 * Drops or restores the datagrams from the nodes to `host`, but not those in the other direction.
 */
function setResponses(host: string, change: "cut" | "heal"): void {
  const { machines, network } = fixture.scenario.cluster;
  for (const machine of machines.values()) network[change](machine.host, host);
}

describe("StateMachineReplica.propose", () => {
  it("resolves concurrent calls in call order, each with the result of its own command", async () => {
    const ana = await fixture.replicate();
    const ben = await fixture.replicate();
    const lines = [longLines(1, 50), longLines(51, 50)] as const;
    const calls = [ana, ben].map(({ replica }, at) =>
      Promise.all(lines[at]!.map((line) => replica.propose(line))),
    );
    const results = await fixture.wait(Promise.all(calls));
    const journal = await fixture.lines(ana.replica);
    expect(await fixture.lines(ben.replica)).toEqual(journal);
    expect(results.map((lengths) => lengths.map((length) => journal[length - 1]))).toEqual(lines);
    for (const lengths of results) expect(lengths).toEqual(lengths.toSorted((a, b) => a - b));
  });

  it("applies each command once if datagrams are lost or duplicated and the leader changes", async () => {
    const { replica } = await fixture.replicate(JOURNAL, { timeoutMs: 30_000 });
    fixture.scenario.cluster.network.quality = { ...HEALTHY_LINK, loss: 0.2, duplicate: 0.2 };
    const calls: Promise<number>[] = [];
    for (const [at, line] of longLines(1, 60).entries()) {
      calls.push(replica.propose(line));
      await fixture.runFor(5);
      if (at % 20 === 10) await fixture.scenario.replaceLeader();
    }
    expect(await fixture.wait(Promise.all(calls))).toEqual(calls.map((_, at) => at + 1));
    expect(await fixture.lines(replica)).toEqual(longLines(1, 60));
  });

  it("returns the result if the response is lost and the cluster has evicted the session", async () => {
    fixture = await JournalFixture.start({ limits: { ...SMALL_LOG_LIMITS, maxSessions: 2 } });
    const { replica, simClient } = await fixture.replicate();
    await fixture.propose(replica, "first");
    setResponses(simClient.host, "cut");
    const before = lastIndex();
    const proposed = replica.propose("second");
    await fixture.until("the append", () => lastIndex() > before);
    fixture.isolate({ client: fixture.admin, simClient });
    for (let other = 0; other < 4; other++) await fixture.wait(fixture.admin.session().send("x"));
    fixture.isolate({ client: fixture.admin, simClient }, "heal");
    expect(await fixture.wait(proposed)).toBe(2);
    expect(await fixture.propose(replica, "third")).toEqual([3]);
    expect(await fixture.lines(replica)).toEqual(["first", "second", "third"]);
  });

  it("fails with OUTCOME_UNKNOWN if no response arrives, and applies the command once", async () => {
    const { replica, simClient } = await fixture.replicate();
    setResponses(simClient.host, "cut");
    const error = await fixture.failure(replica.propose("a"));
    // A request ID would invite a retry with `send`, which would append a user entry.
    expect(error).toMatchObject({ code: "OUTCOME_UNKNOWN", isRetryable: false, requestId: null });
    expect(error.message).not.toContain("request ID");
    // A read cannot settle the question, because the command may be applied after the read.
    expect(error.advice).toContain("possibly later");
    setResponses(simClient.host, "heal");
    expect(await fixture.propose(replica, "b")).toEqual([2]);
    expect(await fixture.lines(replica)).toEqual(["a", "b"]);
  });

  it("fails with OUTCOME_UNKNOWN if the append succeeds but the replica lags", async () => {
    const { replica } = await fixture.replicate();
    const slow = await fixture.replicate();
    fixture.isolate(slow);
    for (let large = 0; large < 8; large++) await fixture.propose(replica, "x".repeat(500_000));
    fixture.isolate(slow, "heal");
    const { machines, network } = fixture.scenario.cluster;
    for (const { host } of machines.values())
      network.setQuality(host, slow.simClient.host, { ...HEALTHY_LINK, bytesPerMs: 500 });
    const error = await fixture.failure(slow.replica.propose("a", { timeoutMs: 3_000 }));
    expect(error.code).toBe("OUTCOME_UNKNOWN");
    expect(error.summary).toContain(`committed at index ${lastIndex()}`);
    const read = await fixture.failure(slow.replica.read(() => 0, { timeoutMs: 1_000 }));
    expect(read).toMatchObject({ code: "NO_RESPONSE", isRetryable: true });
    expect(read.summary).toContain("did not catch up");
  });

  it("fails as retryable, and never applies the command, if the cluster was already down", async () => {
    const program = await fixture.replicate();
    fixture.isolate(program);
    await fixture.runFor(5_000);
    expect((await fixture.failure(program.replica.propose("lost"))).isRetryable).toBe(true);
    fixture.isolate(program, "heal");
    expect(await fixture.propose(program.replica, "a")).toEqual([1]);
  });

  it.each([
    ["no value", undefined, "its type is undefined"],
    ["a bigint", { amount: 5n }, "cannot be converted to JSON"],
    ["more than 2 MiB", "x".repeat(2 << 20), "limit"],
  ])("rejects a command with %s, and appends nothing", async (_, command, text) => {
    const { replica } = await fixture.replicate();
    const error = await fixture.failure(replica.propose(command as string));
    expect(error.code).toBe("INVALID_ARGUMENT");
    expect(error.message).toContain(text);
    expect(lastIndex()).toBe(1);
    expect(await fixture.propose(replica, "x".repeat(2_097_100))).toEqual([1]);
  });
});

describe("StateMachineReplica.read", () => {
  it("waits for a lagging replica to apply every acknowledged command", async () => {
    const { replica } = await fixture.replicate();
    const lagging = await fixture.replicate();
    fixture.isolate(lagging);
    for (let large = 0; large < 4; large++) await fixture.propose(replica, "x".repeat(500_000));
    const count = ({ lines }: Journal): number => lines.length;
    const read = lagging.replica.read(count);
    fixture.isolate(lagging, "heal");
    expect(await fixture.wait(read)).toBe(4);
  });

  it("fails instead of missing a command if the replica reaches only a deposed leader", async () => {
    const { scenario } = fixture;
    const writer = await fixture.replicate();
    const reader = await fixture.replicate();
    const deposed = scenario.leader()!;
    const majority = [...scenario.cluster.others(deposed), writer.simClient];
    // A paused leader does not notice that it has been replaced.
    deposed.process!.pause();
    scenario.cluster.partition([deposed, reader.simClient], majority);
    await fixture.propose(writer.replica, "a");
    const read = reader.replica.read(({ lines }) => lines.length);
    await fixture.runFor(10);
    deposed.process!.resume("sockets first");
    expect((await fixture.failure(read)).isRetryable).toBe(true);
    scenario.cluster.partition([reader.simClient], majority, "heal");
    expect(await fixture.lines(reader.replica)).toEqual(["a"]);
  });

  it("does not share the read index of a request that was sent before the call", async () => {
    const writer = await fixture.replicate();
    const reader = await fixture.replicate();
    const { machines, network } = fixture.scenario.cluster;
    const slow = { ...HEALTHY_LINK, minDelayMs: 80, maxDelayMs: 80 };
    for (const { host } of machines.values()) network.setQuality(host, reader.simClient.host, slow);
    const count = ({ lines }: Journal): number => lines.length;
    const first = reader.replica.read(count);
    await fixture.runFor(20);
    await fixture.propose(writer.replica, "a");
    const second = reader.replica.read(count);
    expect(await fixture.wait(Promise.all([first, second]))).toEqual([0, 1]);
  });

  it("appends nothing, and passes on an error from the selector without stopping", async () => {
    const { replica } = await fixture.replicate();
    const error = new Error("no such account");
    const read = replica.read(() => {
      throw error;
    });
    await expect(fixture.wait(read)).rejects.toBe(error);
    expect(await fixture.lines(replica)).toEqual([]);
    expect(lastIndex()).toBe(1);
  });
});

describe("an idle replica", () => {
  it("finds the new leader by itself if the node that it polls has been deposed", async () => {
    const { scenario } = fixture;
    const writer = await fixture.replicate();
    const apply = vi.fn(JOURNAL.apply);
    const idle = await fixture.replicate({ ...JOURNAL, apply });
    const deposed = scenario.leader()!;
    // The replica misses the announcement of the new leader.
    fixture.isolate(idle);
    scenario.cluster.partition([idle.simClient], [deposed], "heal");
    scenario.cluster.partition([deposed], scenario.cluster.others(deposed));
    await fixture.until("a new leader", () => ![null, deposed].includes(scenario.leader()));
    await fixture.propose(writer.replica, "a");
    fixture.isolate(idle, "heal");
    await fixture.until("the command", () => apply.mock.calls.length > 0);
  });
});

describe("a replica whose apply function fails", () => {
  const cause = new Error("unknown command");
  /**
   * An older version of the journal, which fails halfway through a command that it does not know.
   */
  const OLD: StateMachine<Journal, string, number> = {
    ...JOURNAL,
    apply({ lines }, line) {
      const length = lines.push(line === "new" ? "half done" : line);
      if (line === "new") throw cause;
      return length;
    },
  };

  it("stops and serves no read, while other replicas continue", async () => {
    const old = await fixture.replicate(OLD);
    const { replica } = await fixture.replicate();
    await fixture.propose(replica, "before", "new", "after");
    const expected = { code: "APPLY_FAILED", cause, details: { index: 3 } };
    for (const call of [() => old.replica.read(() => 0), () => old.replica.propose("a")])
      expect(await fixture.failure(call())).toMatchObject(expected);
    expect(await fixture.linesOfNewReplica()).toEqual(["before", "new", "after"]);
  });

  it("shows the beginning of the entry in its error", async () => {
    const apply = (): never => {
      throw new Error("no account");
    };
    const { replica } = await fixture.replicate({ ...JOURNAL, apply });
    const { summary } = await fixture.failure(replica.propose("x".repeat(9_000)));
    expect(summary).toContain('index 2: no account\nThe entry is: journal "xxx');
    expect(summary.length).toBeLessThan(500);
  });

  it("gives each pending proposal its true outcome, and loses no command", async () => {
    const { replica, client } = await fixture.replicate(OLD);
    const outcomes = await fixture.wait(
      Promise.allSettled(["a", "new", "b"].map((line) => replica.propose(line))),
    );
    expect(outcomes).toMatchObject([
      { value: 1 },
      { reason: { code: "APPLY_FAILED", cause } },
      { reason: { code: "OUTCOME_UNKNOWN" } },
    ]);
    expect((await fixture.failure(client.replicate("journal", OLD))).code).toBe("APPLY_FAILED");
    const fixed = await fixture.wait(client.replicate("journal", JOURNAL));
    expect(await fixture.lines(fixed)).toEqual(["a", "new", "b"]);
  });

  it("stops even if the thrown value cannot be converted to a string", async () => {
    const cause: unknown = Object.create(null);
    const apply = (): never => {
      throw cause;
    };
    const { replica } = await fixture.replicate({ ...JOURNAL, apply });
    const error = await fixture.failure(replica.propose("a"));
    expect(error).toMatchObject({ code: "APPLY_FAILED", cause });
    expect(await fixture.failure(replica.read(() => 0))).toBe(error);
  });

  it("stops if apply returns a promise", async () => {
    const apply = (): number => Promise.reject(cause) as unknown as number;
    const { replica } = await fixture.replicate({ ...JOURNAL, apply });
    const error = await fixture.failure(replica.propose("a"));
    expect(error.code).toBe("APPLY_FAILED");
    expect(error.message).toContain("must be synchronous");
  });
});

describe("RaftClient.replicate", () => {
  it("works in a new cluster while a node is down", async () => {
    fixture.scenario.leader()!.kill();
    const { replica } = await fixture.replicate();
    expect(await fixture.propose(replica, "a")).toEqual([1]);
  });

  it("applies typed commands, and skips malformed entries and those of other names", async () => {
    const { client, replica } = await fixture.replicate();
    const other = await fixture.wait(client.replicate("journal2", JOURNAL));
    await fixture.propose(replica, 'a #1" #2');
    const invalidUtf8 = Buffer.concat([Buffer.from('journal "'), Uint8Array.of(255, 34)]);
    const skipped = [
      "journal",
      "journal ",
      "journal b",
      'journal "b" #',
      ' journal "b"',
      invalidUtf8,
    ];
    await fixture.wait(client.send([...skipped, 'journal "typed"', 'journal  "é" #by-ana']));
    await fixture.propose(other, "b");
    expect(await fixture.lines(replica)).toEqual(['a #1" #2', "typed", "é"]);
    expect(await fixture.linesOfNewReplica()).toEqual(await fixture.lines(replica));
    expect(await fixture.lines(other)).toEqual(["b"]);
  });

  it("gives the proposer's apply the same JSON value as that of any other replica", async () => {
    const echo = { initial: () => ({}), apply: (_: object, command: unknown) => command };
    const replica = await fixture.wait(fixture.admin.replicate("echo", echo));
    const result = await fixture.wait(replica.propose({ at: new Date(0), size: NaN }));
    expect(result).toEqual({ at: "1970-01-01T00:00:00.000Z", size: null });
  });

  it.each<[string, unknown, unknown, string]>([
    ["an empty name", "", JOURNAL, "name must be"],
    ["a name with a space", "my bank", JOURNAL, "name must be"],
    ["a name of 33 characters", "x".repeat(33), JOURNAL, "name must be"],
    ["a missing definition", "a", undefined, "definition must be an object"],
    ["a missing apply", "a", { initial: () => ({}) }, "the functions initial and apply"],
    ["a number as the state", "a", { ...JOURNAL, initial: () => 0 }, "such as { value: 0 }"],
  ])("rejects %s", async (_, name, definition, text) => {
    const error = await fixture.failure(
      fixture.admin.replicate(name as string, definition as typeof JOURNAL),
    );
    expect(error.code).toBe("INVALID_ARGUMENT");
    expect(error.message).toContain(text);
    expect(lastIndex()).toBe(1);
  });

  it("accepts an instance of a class as the definition", async () => {
    class Prefixer {
      readonly prefix = "> ";
      initial(): Journal {
        return { lines: [] };
      }
      apply({ lines }: Journal, line: string): number {
        return lines.push(this.prefix + line);
      }
    }
    const { replica } = await fixture.replicate(new Prefixer());
    await fixture.propose(replica, "a");
    expect(await fixture.lines(replica)).toEqual(["> a"]);
  });

  it("ends a pending start when the client is closed", async () => {
    const program = await fixture.connect({ timeoutMs: 600_000 });
    fixture.isolate(program);
    const starting = program.client.replicate("journal", JOURNAL);
    await fixture.runFor(100);
    void program.client.close();
    expect((await fixture.failure(starting)).code).toBe("CLOSED");
  });

  it("refuses a starting point beyond the end of the log", async () => {
    const error = await fixture.failure(fixture.admin.replicate("journal", JOURNAL, { from: 3 }));
    expect(error).toMatchObject({
      code: "INVALID_ARGUMENT",
      summary: expect.stringContaining("ends at index 1"),
    });
  });

  it("refuses an initial state that an earlier replica has mutated", async () => {
    const state = JOURNAL.initial();
    const definition = { ...JOURNAL, initial: () => state };
    const { client, replica } = await fixture.replicate(definition);
    await fixture.propose(replica, "a");
    const error = await fixture.failure(client.replicate("journal", definition));
    expect(error.code).toBe("INVALID_ARGUMENT");
  });
});

describe("a trim", () => {
  it("stops a new replica, which can begin again", async () => {
    const { client, replica } = await fixture.replicate();
    for (const line of ["a", "b", "c"]) await fixture.propose(replica, line);
    await fixture.wait(fixture.admin.trim(4));
    for (const options of [{}, { from: 3 }])
      expect(await fixture.failure(client.replicate("journal", JOURNAL, options))).toMatchObject({
        code: "TRIMMED",
        details: { firstIndex: 4 },
        advice: expect.stringMatching(/snapshot\(\) and restore\(\).*\{ from: 4 \}/),
      });
    const later = await fixture.wait(client.replicate("journal", JOURNAL, { from: 4 }));
    expect(await fixture.lines(later)).toEqual(["c"]);
    expect(await fixture.propose(replica, "d")).toEqual([4]);
  });

  it("stops a replica that has not read a trimmed user entry, even if that was no command", async () => {
    const behind = await fixture.replicate();
    fixture.isolate(behind);
    await fixture.runFor(2_000);
    await fixture.wait(fixture.admin.send(["not a command", "retained"]));
    await fixture.wait(fixture.admin.trim(3));
    fixture.isolate(behind, "heal");
    for (const call of [() => behind.replica.read(() => 0), () => behind.replica.propose("a")])
      expect((await fixture.failure(call())).code).toBe("TRIMMED");
  });

  it("does not stop a replica if it deletes only internal entries after its start", async () => {
    const { client, replica } = await fixture.replicate();
    await fixture.propose(replica, "a");
    const from = lastIndex() + 1;
    await fixture.scenario.replaceLeader();
    await fixture.propose(replica, "b");
    expect(await fixture.wait(fixture.admin.trim(lastIndex()))).toBeGreaterThan(from);
    const later = await fixture.wait(client.replicate("journal", JOURNAL, { from }));
    expect(await fixture.lines(later)).toEqual(["b"]);
  });

  it("does not stop a replica before it is committed", async () => {
    const { scenario, admin } = fixture;
    const { client, replica } = await fixture.replicate();
    await fixture.propose(replica, "a");
    const from = lastIndex() + 1;
    await scenario.replaceLeader();
    await fixture.propose(replica, "b");
    await fixture.wait(admin.trim(lastIndex()));
    await fixture.propose(replica, "c");
    const index = lastIndex();
    for (const follower of scenario.cluster.others(scenario.leader()!))
      follower.diskQuality = { ...follower.diskQuality, minSyncMs: 2_000, maxSyncMs: 2_000 };
    const trimming = admin.trim(index);
    await fixture.runFor(100);
    const later = await fixture.wait(client.replicate("journal", JOURNAL, { from }));
    expect(await fixture.lines(later)).toEqual(["b", "c"]);
    await fixture.wait(trimming);
  });
});

describe("a recovery", () => {
  beforeEach(async () => {
    // The invariants do not allow a machine to move to a recovered cluster.
    fixture = await JournalFixture.start({}, []);
  });

  async function recover(): Promise<void> {
    const { scenario } = fixture;
    await fixture.runFor(1_000);
    for (const machine of scenario.cluster.machines.values()) machine.kill();
    await fixture.wait(recoverOn(scenario.cluster, scenario.machine(1)));
    scenario.machine(1).start();
    await fixture.runFor(5_000);
  }

  it("stops a running replica, but its jump is no trim", async () => {
    const { replica: old } = await fixture.replicate();
    await fixture.propose(old, "a");
    await recover();
    const { replica } = await fixture.replicate();
    expect(await fixture.propose(replica, "b")).toEqual([2]);
    expect(await fixture.linesOfNewReplica()).toEqual(["a", "b"]);
    for (const call of [() => old.read(() => 0), () => old.propose("c")])
      expect((await fixture.failure(call())).code).toBe("CLUSTER_REPLACED");
  });

  it("does not hide what the old cluster has trimmed", async () => {
    await fixture.propose((await fixture.replicate()).replica, "a", "b");
    await fixture.propose((await fixture.replicate()).replica, "c");
    await fixture.wait(fixture.admin.trim(4));
    await recover();
    const { client } = await fixture.connect();
    const outcome = await fixture.wait(
      client.replicate("journal", JOURNAL).then(
        (replica) => replica.read(({ lines }) => lines.join("")),
        (error: RaftError) => error.code,
      ),
    );
    expect(outcome).toBe("TRIMMED");
  });
});

describe("a stale read", () => {
  it("returns the replica's own state without a network, and not a later command", async () => {
    const reader = await fixture.replicate();
    await fixture.propose(reader.replica, "a");
    fixture.isolate(reader);
    await fixture.wait(fixture.admin.send('journal "b"'));
    expect(await reader.replica.read(({ lines }) => lines, { stale: true })).toEqual(["a"]);
    expect((await fixture.failure(reader.replica.read(() => 0))).isRetryable).toBe(true);
  });

  it("fails if the replica has stopped, or the signal is aborted", async () => {
    const { replica } = await fixture.replicate();
    const aborted = replica.read(() => 0, { stale: true, signal: AbortSignal.abort() });
    await expect(aborted).rejects.toMatchObject({ code: "ABORTED" });
    replica.close();
    await expect(replica.read(() => 0, { stale: true })).rejects.toMatchObject({ code: "CLOSED" });
  });
});

describe("StateMachineReplica.ended", () => {
  it("resolves with the reason if another client's command stops an idle replica", async () => {
    const apply = (): never => {
      throw new Error("unknown command");
    };
    const { replica } = await fixture.replicate({ ...JOURNAL, apply });
    const { index } = await fixture.wait(fixture.admin.send('journal "a"'));
    expect(await fixture.wait(replica.ended)).toMatchObject({
      code: "APPLY_FAILED",
      details: { index },
    });
  });

  it("is pending during an outage, and resolves with CLOSED when the client is closed", async () => {
    const program = await fixture.replicate();
    const handleEnd = vi.fn();
    void program.replica.ended.then(handleEnd);
    fixture.isolate(program);
    await fixture.runFor(10_000);
    expect(handleEnd).not.toHaveBeenCalled();
    void program.client.close();
    expect((await fixture.wait(program.replica.ended)).code).toBe("CLOSED");
  });
});

describe("StateMachineReplica.close", () => {
  it("fails pending and later calls, stops applying, and leaves the client usable", async () => {
    const apply = vi.fn(JOURNAL.apply);
    const { replica, client, simClient } = await fixture.replicate({ ...JOURNAL, apply });
    setResponses(simClient.host, "cut");
    const sent = replica.propose("a");
    await fixture.runFor(50);
    const pending = Promise.allSettled([sent, replica.propose("unsent"), replica.read(() => 0)]);
    replica.close();
    expect(await pending).toMatchObject(
      ["OUTCOME_UNKNOWN", "CLOSED", "CLOSED"].map((code) => ({ reason: { code } })),
    );
    setResponses(simClient.host, "heal");
    expect((await fixture.failure(replica.propose("b"))).code).toBe("CLOSED");
    const next = await fixture.wait(client.replicate("journal", JOURNAL));
    expect(await fixture.propose(next, "c")).toEqual([2]);
    await fixture.runFor(2_000);
    expect(apply).not.toHaveBeenCalled();
  });

  it("is implied by closing the client", async () => {
    const { replica, client } = await fixture.replicate();
    const read = replica.read(() => 0);
    void client.close();
    expect((await fixture.failure(read)).code).toBe("CLOSED");
    expect((await fixture.failure(replica.propose("a"))).summary).toContain("replica");
  });
});
