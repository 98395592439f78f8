/** Tests the proposals, reads and life cycle of a state machine's replicas, on a simulated
 *  cluster. */

import { getEventListeners } from "node:events";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { SNAPSHOT_LIMITS } from "../../src/protocol/snapshots.ts";
import type { ApplyContext, StateMachine } from "../../src/client/state-machine/types.ts";
import { encodePrefixed } from "../../src/protocol/state-machines.ts";
import { HEALTHY_LINK } from "../../src/sim/network.ts";
import {
  JOURNAL,
  type Journal,
  JournalFixture,
  longLines,
} from "../support/simulator/journal-fixture.ts";
import { SMALL_LOG_LIMITS } from "../support/simulator/plan.ts";

let fixture: JournalFixture;

beforeEach(async () => {
  fixture = await JournalFixture.start();
});

function lastIndex(): number {
  return fixture.scenario.replica(fixture.scenario.leader()!.id).log.lastIndex;
}

/** Drops or restores the datagrams from the nodes to `host`, but not those in the other
 *  direction. */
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

  it("gives every replica the same index and time for a command", async () => {
    const seen: ApplyContext[][] = [[], []];
    const [first, second] = seen.map((contexts): StateMachine<Journal, string, number> => ({
      ...JOURNAL,
      apply: (_state, _line, context) => contexts.push(context),
    }));
    const { replica } = await fixture.replicate(first);
    await fixture.propose(replica, "a", "b");
    await fixture.runFor(1_000);
    await fixture.replicate(second);
    expect(seen[0]!.map(({ index }) => index)).toEqual([replica.id + 1, replica.id + 2]);
    expect(seen[1]).toEqual(seen[0]);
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

  it("ends when its signal is aborted, and says whether the command may still apply", async () => {
    const { replica, simClient } = await fixture.replicate();
    const early = await fixture.failure(replica.propose("never", { signal: AbortSignal.abort() }));
    expect(early.code).toBe("ABORTED");
    setResponses(simClient.host, "cut");
    const controller = new AbortController();
    const late = replica.propose("a", { signal: controller.signal, timeoutMs: 600_000 });
    await fixture.runFor(100);
    controller.abort();
    expect((await fixture.failure(late)).code).toBe("OUTCOME_UNKNOWN");
    expect(await fixture.linesOfNewReplica()).toEqual(["a"]);
  });

  it.each([
    ["a function", { run: () => 1 }, "command.run is a function"],
    ["an instance of a class", [new URL("http://a")], "command[0] is an instance of URL"],
    ["more than 2 MiB", "x".repeat(2 << 20), "the limit is 2097128 bytes"],
  ])("rejects a command with %s, and appends nothing", async (_, command, text) => {
    const { replica } = await fixture.replicate();
    const error = await fixture.failure(replica.propose(command as string));
    expect(error.code).toBe("INVALID_ARGUMENT");
    expect(error.message).toContain(text);
    expect(lastIndex()).toBe(replica.id);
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
    expect(await lagging.replica.read(count, { stale: true })).toBe(0);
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

  it("stops asking for a read index once every read that needs it has been aborted", async () => {
    const program = await fixture.replicate();
    const request = vi.spyOn(program.client["rpc"], "request");
    fixture.isolate(program);
    const controllers = [new AbortController(), new AbortController()];
    for (const { signal } of controllers)
      program.replica.read(() => 0, { signal, timeoutMs: Infinity }).catch(() => {});
    await fixture.runFor(100);
    const position = request.mock.calls.findIndex(([{ type }]) => type === "readIndex");
    const outcomes: unknown[] = [];
    for (const controller of controllers) {
      controller.abort();
      await fixture.runFor(100);
      outcomes.push(request.mock.settledResults[position]?.type);
    }
    expect(outcomes).toEqual(["incomplete", "rejected"]);
  });

  it("appends nothing, and passes on an error from the selector without stopping", async () => {
    const { replica } = await fixture.replicate();
    const error = new Error("no such account");
    const read = replica.read(() => {
      throw error;
    });
    await expect(fixture.wait(read)).rejects.toBe(error);
    expect(await fixture.lines(replica)).toEqual([]);
    expect(lastIndex()).toBe(replica.id);
  });
});

describe("an apply that returns a new state", () => {
  const reduce = ({ lines }: Journal, line: string) => ({ lines: [...lines, line] });

  it("fails each proposal with the right form, and stops no replica", async () => {
    const { client } = await fixture.connect();
    const replica = await fixture.wait(client.replicate("journal", { ...JOURNAL, apply: reduce }));
    for (const line of ["a", "b"])
      expect(await fixture.failure(replica.propose(line))).toMatchObject({
        code: "STATE_NOT_MUTATED",
        advice: expect.stringContaining("state.value += n"),
      });
    expect(await fixture.wait(replica.read(({ lines }) => lines))).toEqual([]);
    expect(await fixture.lines((await fixture.replicate()).replica)).toEqual(["a", "b"]);
  });

  it("causes one warning instead if a query could return the same value", async () => {
    const warn = vi.spyOn(process, "emitWarning").mockReturnValue();
    onTestFinished(() => warn.mockRestore());
    const initial = () => ["a", "b"];
    const apply = (state: string[], line: string) => state.filter((each) => each !== line);
    const { client } = await fixture.connect();
    const replica = await fixture.wait(client.replicate("lines", { initial, apply }));
    expect(await fixture.wait(replica.propose("a"))).toEqual(["b"]);
    expect(await fixture.wait(replica.propose("b"))).toEqual(["a"]);
    expect(warn.mock.calls).toEqual([[expect.stringContaining("must mutate"), "RaftWarning"]]);
  });

  it("causes one warning instead if other commands mutate the state", async () => {
    const warn = vi.spyOn(process, "emitWarning").mockReturnValue();
    onTestFinished(() => warn.mockRestore());
    const apply = (state: Journal, line: string) =>
      line === "a" ? state.lines.push(line) : reduce(state, line);
    const { client } = await fixture.connect();
    const replica = await fixture.wait(client.replicate("journal", { ...JOURNAL, apply }));
    for (const line of ["a", "b", "c"]) await fixture.wait(replica.propose(line));
    expect(warn.mock.calls).toEqual([[expect.stringContaining("a new state"), "RaftWarning"]]);
  });
});

describe("StateMachineReplica.watch", () => {
  const text = ({ lines }: Journal): string => lines.join("");

  it("starts with the state from a snapshot, and wakes every watch after an outage", async () => {
    const { replica: writer } = await fixture.replicate();
    await fixture.propose(writer, "a");
    await fixture.wait(writer.snapshot());
    await fixture.trim();
    const reader = await fixture.replicate();
    const watches = [reader.replica.watch(text), reader.replica.watch(text)];
    const next = () => Promise.all(watches.map(async (watch) => (await watch.next()).value));
    expect(await fixture.wait(next())).toEqual(["a", "a"]);
    const waiting = next();
    fixture.isolate(reader);
    await fixture.propose(writer, "b");
    await fixture.runFor(10_000);
    fixture.isolate(reader, "heal");
    expect(await fixture.wait(waiting)).toEqual(["ab", "ab"]);
  });

  it("yields once for the commands that a slow loop missed, and not for other entries", async () => {
    const { replica } = await fixture.replicate();
    const watch = replica.watch(text);
    await watch.next();
    await fixture.propose(replica, "a");
    await fixture.propose(replica, "b");
    expect((await fixture.wait(watch.next())).value).toBe("ab");
    const waiting = watch.next();
    await fixture.wait(fixture.admin.send("not a command"));
    await fixture.wait(replica.snapshot());
    await fixture.propose(replica, "c");
    expect((await fixture.wait(waiting)).value).toBe("abc");
  });

  it("ignores a command without effect, but not changes that cancel each other", async () => {
    const { replica } = await fixture.replicate({
      ...JOURNAL,
      apply: ({ lines }, line) => (line === "pop" ? lines.splice(-1).length : lines.push(line)),
    });
    const watch = replica.watch(text);
    await watch.next();
    const waiting = watch.next();
    await fixture.propose(replica, "pop");
    await fixture.propose(replica, "a");
    expect((await fixture.wait(waiting)).value).toBe("a");
    await fixture.propose(replica, "pop", "a");
    expect((await fixture.wait(watch.next())).value).toBe("a");
  });

  it("ends new, busy and waiting loops on abort, and leaves no listener", async () => {
    const { replica } = await fixture.replicate();
    const controller = new AbortController();
    const start = () => replica.watch(text, { signal: controller.signal });
    const [busy, idle] = [start(), start()];
    await Promise.all([busy.next(), idle.next()]);
    const waiting = idle.next();
    await fixture.runFor(10);
    controller.abort();
    const results = await fixture.wait(Promise.all([start().next(), busy.next(), waiting]));
    expect(results.map(({ done }) => done)).toEqual([true, true, true]);
    expect(getEventListeners(controller.signal, "abort")).toEqual([]);
  });

  it("fails busy and waiting loops with CLOSED when the client closes", async () => {
    const { client, replica } = await fixture.replicate();
    const [busy, idle] = [replica.watch(text), replica.watch(text)];
    await Promise.all([busy.next(), idle.next()]);
    const waiting = idle.next();
    await fixture.runFor(10);
    void client.close();
    expect((await fixture.failure(waiting)).code).toBe("CLOSED");
    expect((await fixture.failure(busy.next())).code).toBe("CLOSED");
  });

  it("never yields the half-updated state of a failed apply", async () => {
    const { replica } = await fixture.replicate({
      ...JOURNAL,
      apply({ lines }, line) {
        if (lines.push(line) === 2) throw new Error("too many lines");
        return lines.length;
      },
    });
    const seen: string[] = [];
    const watching = (async () => {
      for await (const value of replica.watch(text)) seen.push(value);
    })();
    void Promise.allSettled([replica.propose("a"), replica.propose("b")]);
    expect((await fixture.failure(watching)).code).toBe("APPLY_FAILED");
    expect(seen).not.toContain("ab");
  });

  it("passes on an error of select, and leaves the replica running", async () => {
    const { replica } = await fixture.replicate();
    const watch = replica.watch(({ lines }) => lines.map((line) => BigInt(line)));
    await watch.next();
    const failure = watch.next().catch((error: unknown) => error);
    await fixture.propose(replica, "a");
    expect(await fixture.wait(failure)).toBeInstanceOf(SyntaxError);
    expect(await fixture.propose(replica, "b")).toEqual([2]);
  });

  it("rejects invalid arguments before the iteration", async () => {
    const { replica } = await fixture.replicate();
    expect(() => replica.watch(null as never)).toThrow(/select/);
    expect(() => replica.watch(text, { stale: true } as never)).toThrow(/stale/);
  });
});

describe("an idle replica", () => {
  it("reports the term of a new leader", async () => {
    const { scenario } = fixture;
    const { replica } = await fixture.replicate();
    await scenario.replaceLeader();
    const { term } = scenario.replica(scenario.leader()!.id).core;
    expect(term).toBeGreaterThan(1);
    await fixture.until("the term", () => replica.appliedTerm === term);
  });

  it("reports a growing time since the last contact only while the leader lacks a quorum", async () => {
    const { scenario } = fixture;
    const { replica } = await fixture.replicate();
    await fixture.runFor(5_000);
    expect(replica.msSinceContact).toBeLessThan(1_100);
    const leader = scenario.leader()!;
    const others = scenario.cluster.others(leader);
    for (const machine of others) machine.kill();
    await fixture.runFor(5_000);
    expect(replica.msSinceContact).toBeGreaterThan(3_900);
    for (const machine of others) machine.start();
    await fixture.until("contact", () => replica.msSinceContact < 100);
  });

  it("finds the new leader by itself if the node that it polls has been deposed", async () => {
    const { scenario } = fixture;
    const writer = await fixture.replicate();
    const idle = await fixture.replicate();
    const deposed = scenario.leader()!;
    // The replica misses the announcement of the new leader.
    fixture.isolate(idle);
    scenario.cluster.partition([idle.simClient], [deposed], "heal");
    scenario.cluster.partition([deposed], scenario.cluster.others(deposed));
    await fixture.until("a new leader", () => ![null, deposed].includes(scenario.leader()));
    await fixture.propose(writer.replica, "a");
    fixture.isolate(idle, "heal");
    await fixture.until(
      "the command",
      () => idle.replica.appliedIndex >= writer.replica.appliedIndex,
    );
  });
});

describe("a replica whose apply function fails", () => {
  const cause = new Error("unknown command");
  /** An older version of the journal, which fails halfway through a command that it does not
   *  know. */
  const OLD: StateMachine<Journal, string, number> = {
    ...JOURNAL,
    apply({ lines }, line) {
      const length = lines.push(line === "new" ? "half done" : line);
      if (line === "new") throw cause;
      return length;
    },
  };

  it("stops, serves no read and writes no snapshot, while other replicas continue", async () => {
    const snapshotLimits = { ...SNAPSHOT_LIMITS, minLogBytes: 100 };
    const old = await fixture.replicate(OLD, { snapshotLimits });
    const { replica } = await fixture.replicate();
    // The first line makes a snapshot due on the old replica.
    await fixture.propose(replica, "x".repeat(200));
    await fixture.propose(replica, "new", "after");
    const expected = { code: "APPLY_FAILED", cause, details: { index: replica.id + 2 } };
    expect(await fixture.failure(old.replica.closed)).toMatchObject(expected);
    for (const call of [
      () => old.replica.propose("a"),
      () => old.replica.read(() => 0),
      () => old.replica.read(() => 0, { stale: true }),
      () => old.replica.snapshot(),
    ])
      expect(await fixture.failure(call())).toMatchObject(expected);
    await fixture.runFor(20_000);
    await fixture.wait(old.client.close());
    expect(fixture.row.snapshot).toBeNull();
    expect(await fixture.linesOfNewReplica()).toEqual(["x".repeat(200), "new", "after"]);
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
    expect(await fixture.failure(replica.read(() => 0, { stale: true }))).toBe(error);
  });

  it("does not blame apply for a command that cannot be decoded", async () => {
    const { replica } = await fixture.replicate();
    const prefix = { id: replica.id, senderId: 1, version: 1, counter: 0 };
    await fixture.append("command", encodePrefixed(prefix, Uint8Array.of(0x92, 1)));
    const error = await fixture.failure(replica.closed);
    expect(error.code).toBe("APPLY_FAILED");
    expect(error.summary).toContain("cannot decode the command");
    expect(error.advice).not.toContain("Change apply()");
  });

  it("stops if apply returns a promise", async () => {
    const apply = (): number => Promise.reject(cause) as unknown as number;
    const { replica } = await fixture.replicate({ ...JOURNAL, apply });
    const error = await fixture.failure(replica.propose("a"));
    expect(error.code).toBe("APPLY_FAILED");
    expect(error.message).toContain("must be synchronous");
  });
});

describe("RaftClient.deleteStateMachine", () => {
  it("stops the old replicas, whose late records do not affect a new state machine of that name", async () => {
    const old = await fixture.replicate();
    const paused = await fixture.replicate();
    await fixture.propose(old.replica, "old");
    paused.simClient.process.pause();
    const oldId = old.replica.id;
    expect(await fixture.wait(fixture.admin.deleteStateMachine("journal"))).toMatchObject({
      id: oldId,
    });
    expect((await fixture.failure(old.replica.closed)).code).toBe("STATE_MACHINE_DELETED");

    const replica = await fixture.wait(old.client.replicate("journal", JOURNAL));
    await fixture.propose(replica, "new");
    await fixture.appendCommand(oldId, "late");
    const attempt = { id: oldId, attemptId: 1, lastIncludedIndex: replica.appliedIndex };
    for (const step of fixture.snapshotSteps(attempt, ["old"])) await step();
    paused.simClient.process.resume();
    const late = await fixture.failure(paused.replica.propose("late too"));
    expect(["OUTCOME_UNKNOWN", "STATE_MACHINE_DELETED"]).toContain(late.code);
    expect((await fixture.failure(paused.replica.closed)).code).toBe("STATE_MACHINE_DELETED");

    expect(fixture.row).toEqual({ name: "journal", id: replica.id, snapshot: null, version: 1 });
    expect(replica.id).toBeGreaterThan(oldId);
    expect(await fixture.lines(replica)).toEqual(["new"]);
    expect(await fixture.linesOfNewReplica()).toEqual(["new"]);
  });

  it("is not confirmed by a deposed leader that has never heard of the state machine", async () => {
    const { scenario } = fixture;
    const { client } = await fixture.connect();
    await fixture.wait(client.stateMachines());
    const machine = scenario.leader()!;
    const deposed = scenario.replica(machine.id);
    machine.process!.pause();
    const { id, name } = await fixture.wait(client.replicate("journal", JOURNAL));
    // A client that cannot reach the new leader asks other nodes to forward its request.
    const respond = vi.fn();
    const request = { type: "deleteStateMachine", id, name } as const;
    expect(deposed.core.role).toBe("leader");
    deposed.handleStateMachineRequest(request, respond, scenario.cluster.nowMs);
    expect(respond.mock.calls).toMatchObject([[{ type: "rejected", code: "busy" }]]);
  });

  it("fails with STATE_MACHINE_NOT_FOUND for an unknown name", async () => {
    const error = await fixture.failure(fixture.admin.deleteStateMachine("journal"));
    expect(error.code).toBe("STATE_MACHINE_NOT_FOUND");
  });
});

describe("RaftClient.replicate", () => {
  it("creates one state machine if several clients start replicas at the same time", async () => {
    const programs = [await fixture.connect(), await fixture.connect(), await fixture.connect()];
    const replicas = await fixture.wait(
      Promise.all(programs.map(({ client }) => client.replicate("journal", JOURNAL))),
    );
    expect(replicas.map(({ id }) => id)).toEqual([2, 2, 2]);
    expect(lastIndex()).toBe(2);
  });

  it("works in a new cluster while a node is down", async () => {
    fixture.scenario.leader()!.kill();
    const { replica } = await fixture.replicate();
    expect(await fixture.propose(replica, "a")).toEqual([1]);
  });

  it("keeps the commands of state machines apart, and ignores user entries", async () => {
    const { client, replica } = await fixture.replicate();
    const other = await fixture.wait(client.replicate("other", JOURNAL));
    await fixture.propose(replica, "a");
    await fixture.wait(client.send("user entry"));
    await fixture.append("command", Uint8Array.of(1, 2, 3));
    await fixture.propose(other, "b");
    expect([await fixture.lines(replica), await fixture.lines(other)]).toEqual([["a"], ["b"]]);
  });

  it("rejects a seventeenth name, until a state machine is deleted", async () => {
    const { client } = await fixture.connect();
    const names = Array.from({ length: 17 }, (_, at) => `m${at}`);
    const outcomes = await fixture.wait(
      Promise.allSettled(names.map((name) => client.replicate(name, JOURNAL))),
    );
    expect(outcomes.filter(({ status }) => status === "rejected")).toMatchObject([
      { reason: { code: "TOO_MANY_STATE_MACHINES" } },
    ]);
    const [first] = await fixture.wait(client.stateMachines());
    await fixture.wait(client.replicate(first!.name, JOURNAL));
    await fixture.wait(fixture.admin.deleteStateMachine(first!.name));
    await fixture.wait(client.replicate("journal", JOURNAL));
    expect(await fixture.wait(client.stateMachines())).toHaveLength(16);
  });

  it.each<[string, unknown, unknown, string]>([
    ["an empty name", "", JOURNAL, "name must be"],
    ["a name with a space", "my bank", JOURNAL, "name must be"],
    ["a name of 33 characters", "x".repeat(33), JOURNAL, "name must be"],
    ["a missing definition", "a", undefined, "definition must be an object"],
    ["a missing apply", "a", { initial: () => ({}) }, "definition.apply must be"],
    ["an async apply", "a", { ...JOURNAL, apply: async () => 1 }, "but is an async function"],
    ["a misspelled function", "a", { ...JOURNAL, snapshots: () => [] }, 'Did you mean "snapshot"'],
    [
      "snapshot without restore",
      "a",
      { ...JOURNAL, snapshot: () => [] },
      "both snapshot and restore",
    ],
    ["a number as the state", "a", { ...JOURNAL, initial: () => 0 }, "such as { value: 0 }"],
    [
      "a class instance as the state",
      "a",
      { ...JOURNAL, initial: () => new URL("http://a") },
      "state is an instance of URL",
    ],
  ])("rejects %s, and creates nothing", async (_, name, definition, text) => {
    const error = await fixture.failure(
      fixture.admin.replicate(name as string, definition as typeof JOURNAL),
    );
    expect(error.code).toBe("INVALID_ARGUMENT");
    expect(error.message).toContain(text);
    expect(lastIndex()).toBe(1);
  });

  it("gives each replica a state of its own if initial() returns a constant", async () => {
    const constant: Journal = { lines: [] };
    const definition = { ...JOURNAL, initial: () => constant };
    const { replica } = await fixture.replicate(definition);
    await fixture.propose(replica, "a");
    expect(await fixture.lines((await fixture.replicate(definition)).replica)).toEqual(["a"]);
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

  it("ends a pending start when its signal is aborted or the client is closed", async () => {
    const program = await fixture.connect({ timeoutMs: 600_000 });
    fixture.isolate(program);
    const controller = new AbortController();
    const aborted = program.client.replicate("a", JOURNAL, { signal: controller.signal });
    const closed = program.client.replicate("b", JOURNAL);
    await fixture.runFor(100);
    const reason = "a reason need not be an Error";
    controller.abort(reason);
    await expect(fixture.wait(aborted)).rejects.toBe(reason);
    void program.client.close();
    expect((await fixture.failure(closed)).code).toBe("CLOSED");
  });
});

describe("StateMachineReplica.close", () => {
  it("fails pending and later calls, stops applying, and leaves the client usable", async () => {
    const apply = vi.fn(JOURNAL.apply);
    const { replica, client } = await fixture.replicate({ ...JOURNAL, apply });
    const pending = Promise.allSettled([replica.propose("a"), replica.read(() => 0)]);
    await fixture.wait(replica.close());
    await replica.closed;
    expect(await pending).toMatchObject([
      { reason: { code: "OUTCOME_UNKNOWN" } },
      { reason: { code: "CLOSED" } },
    ]);
    expect((await fixture.failure(replica.propose("b"))).code).toBe("CLOSED");
    await fixture.propose(await fixture.wait(client.replicate("journal", JOURNAL)), "c");
    await fixture.runFor(2_000);
    expect(apply).not.toHaveBeenCalled();
  });
});

describe("a malformed command", () => {
  it.each([
    ["throws", () => BigInt("x"), /BigInt/],
    ["returns false", () => false, /it returned false/],
    ["returns a reason", () => "too bad", /too bad/],
    ["returns a promise", () => Promise.reject(new Error("late")), /must return a boolean/],
  ])("is not appended if validate %s", async (_, reject, reason) => {
    const validate = (line: string) => line !== "bad" || (reject() as never);
    const { replica } = await fixture.replicate({ ...JOURNAL, validate });
    const error = await fixture.failure(replica.propose("bad"));
    expect(error).toMatchObject({
      code: "INVALID_ARGUMENT",
      summary: expect.stringMatching(reason),
    });
    expect(error.summary).toContain("The command is 'bad'");
    expect(await fixture.propose(replica, "good")).toEqual([1]);
    expect(replica.appliedIndex).toBe(replica.id + 1);
  });

  it("is applied if it is in the log, so that replicas with different checks do not diverge", async () => {
    const { replica } = await fixture.replicate({ ...JOURNAL, validate: () => false });
    await fixture.appendCommand(replica.id, "bad");
    expect(await fixture.lines(replica)).toEqual(["bad"]);
  });

  it("appears in the error of apply with its index, as it was proposed", async () => {
    const command = { amount: 5n, note: "x".repeat(9_000) };
    const apply = (_: Journal, changed: typeof command): void => {
      changed.amount = 0n;
      throw new Error("no account");
    };
    const replica = await fixture.wait(fixture.admin.replicate("bank", { ...JOURNAL, apply }));
    const { details, summary } = await fixture.failure(replica.propose(command));
    expect(details).toEqual({ index: replica.id + 1, command });
    expect(summary).toContain(`index ${replica.id + 1}: no account\nThe command is { amount: 5n,`);
    expect(summary.length).toBeLessThan(500);
  });
});
