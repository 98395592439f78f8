/** Tests how replicas of a state machine write and load snapshots, on a simulated cluster. */

import { beforeEach, describe, expect, it, vi } from "vitest";
import type { RaftError } from "../../src/client/errors.ts";
import { SNAPSHOT_LIMITS } from "../../src/protocol/snapshots.ts";
import type { StateMachine } from "../../src/client/state-machine/types.ts";
import { RECORD_KIND } from "../../src/protocol/record.ts";
import { lastIncludedIndexOf } from "../../src/protocol/state-machines.ts";
import { INVARIANTS } from "../support/simulator/invariants/index.ts";
import { replicaCanStart } from "../support/simulator/invariants/state-machines.ts";
import {
  CHUNK_BYTES,
  JOURNAL,
  type Journal,
  JournalFixture,
  longLines,
} from "../support/simulator/journal-fixture.ts";
import { recordsIn } from "../support/storage/log-fixture.ts";

/** Limits under which a few dozen commands make a snapshot due. */
const EAGER = {
  snapshotLimits: { ...SNAPSHOT_LIMITS, minLogBytes: 2_000, chunkBytes: CHUNK_BYTES },
};

let fixture: JournalFixture;

beforeEach(async () => {
  fixture = await JournalFixture.start();
});

/** Counts the records of one kind in the log of a node, whether or not they are committed. */
function countRecords(kind: "chunk" | "snapshot", id = fixture.scenario.leader()!.id): number {
  const { log } = fixture.scenario.replica(id);
  let count = 0;
  for (let index = log.baseIndex + 1; index <= log.lastIndex;) {
    const read = log.read(index, 1 << 20)!;
    for (const { header } of recordsIn(read.bytes)) if (header.kind === RECORD_KIND[kind]) count++;
    index = read.lastIndex + 1;
  }
  return count;
}

/** Checks that the leader refuses to trim the first entry after the journal's creation. */
async function expectNoSnapshot(): Promise<void> {
  expect(fixture.row.snapshot).toBeNull();
  const error = await fixture.failure(fixture.admin.trim(fixture.row.id + 2));
  expect(error.message).toContain('state machine "journal"');
}

describe("a new replica", () => {
  it("loads the snapshot instead of applying the commands that it includes", async () => {
    const { replica } = await fixture.replicate();
    await fixture.propose(replica, ...longLines(1, 10));
    await fixture.wait(replica.snapshot());
    await fixture.propose(replica, "later");
    await fixture.trim();
    const apply = vi.fn(JOURNAL.apply);
    const second = await fixture.replicate({ ...JOURNAL, apply });
    expect(await fixture.lines(second.replica)).toEqual([...longLines(1, 10), "later"]);
    expect(apply).toHaveBeenCalledTimes(1);
  });

  it("applies the commands that were committed between the chunks of the snapshot", async () => {
    const { replica } = await fixture.replicate();
    const lines = longLines(1, 5);
    await fixture.propose(replica, ...lines);
    const attempt = { id: replica.id, attemptId: 7, lastIncludedIndex: replica.appliedIndex };
    for (const step of fixture.snapshotSteps(attempt, [...lines])) {
      lines.push(`before step ${lines.length}`);
      await fixture.propose(replica, lines.at(-1)!);
      await step();
    }
    await fixture.trim();
    expect(lastIncludedIndexOf(fixture.row)).toBe(attempt.lastIncludedIndex);
    expect(await fixture.linesOfNewReplica()).toEqual(lines);
  });

  it("ignores an interleaved, older snapshot whose record arrives after a trim", async () => {
    const { replica } = await fixture.replicate();
    const { id } = replica;
    await fixture.propose(replica, ...longLines(1, 5));
    const older = fixture.snapshotSteps(
      { id, attemptId: 1, lastIncludedIndex: replica.appliedIndex },
      longLines(1, 5),
    );
    await older.shift()!();
    await fixture.propose(replica, ...longLines(6, 5));
    const newer = fixture.snapshotSteps(
      { id, attemptId: 2, lastIncludedIndex: replica.appliedIndex },
      longLines(1, 10),
    );
    const olderRecord = older.pop()!;
    for (const step of newer) {
      await older.shift()?.();
      await step();
    }
    await fixture.trim();
    const { row } = fixture;
    await olderRecord();
    expect(fixture.row).toEqual(row);
    expect(row.snapshot?.attemptId).toBe(2);
    expect(await fixture.linesOfNewReplica()).toEqual(longLines(1, 10));
  });

  it("starts again from a newer snapshot if a trim overtakes it while it loads", async () => {
    const { replica } = await fixture.replicate();
    // The replica needs several pages of the log, so that it can be paused between two of them.
    const lines = Array.from({ length: 8 }, (_, at) => String(at).repeat(200_000));
    for (const line of lines) await fixture.propose(replica, line);
    const loading = await fixture.connect();
    const initial = vi.fn(JOURNAL.initial);
    let isPaused = false;
    const started = loading.client.replicate("journal", {
      initial,
      apply(state, line: string) {
        if (!isPaused) fixture.isolate(loading);
        isPaused = true;
        return JOURNAL.apply(state, line);
      },
    });
    await fixture.until("the replica applies its first command", () => isPaused);
    const attempt = { id: replica.id, attemptId: 1, lastIncludedIndex: replica.appliedIndex };
    for (const step of fixture.snapshotSteps(attempt, ["from the snapshot"])) await step();
    await fixture.trim();
    await fixture.runFor(200);
    fixture.isolate(loading, "heal");
    expect(await fixture.lines(await fixture.wait(started))).toEqual(["from the snapshot"]);
    expect(initial).toHaveBeenCalledTimes(2);
  });

  it("refuses to start if a chunk of the snapshot is missing", async () => {
    // The test forges a snapshot that violates this invariant.
    const invariants = INVARIANTS.filter((invariant) => invariant !== replicaCanStart);
    fixture = await JournalFixture.start({}, invariants);
    const { replica } = await fixture.replicate();
    await fixture.propose(replica, ...longLines(1, 5));
    const attempt = { id: replica.id, attemptId: 1, lastIncludedIndex: replica.appliedIndex };
    for (const step of fixture.snapshotSteps(attempt, longLines(1, 5)).slice(1)) await step();
    const { client } = await fixture.connect();
    const error = await fixture.failure(client.replicate("journal", JOURNAL));
    expect(error.code).toBe("STATE_MACHINE_INCOMPLETE");
    // A replica that is still running can repair the state machine.
    await fixture.wait(replica.snapshot());
    expect(await fixture.linesOfNewReplica()).toEqual(longLines(1, 5));
  });

  it("fails with SNAPSHOT_FAILED if restore() throws", async () => {
    const { replica } = await fixture.replicate({
      ...JOURNAL,
      snapshot: () => [],
      restore: JOURNAL.initial,
    });
    await fixture.propose(replica, "a");
    await fixture.wait(replica.snapshot());
    const cause = new Error("unknown layout");
    const restore = (): Journal => {
      throw cause;
    };
    const { client } = await fixture.connect();
    const started = client.replicate("journal", { ...JOURNAL, snapshot: () => [], restore });
    expect(await fixture.failure(started)).toMatchObject({ code: "SNAPSHOT_FAILED", cause });
  });
});

describe("an interrupted snapshot", () => {
  // Five long lines need four chunks.
  const CHUNK_COUNTS = [1, 2, 3, 4];

  it.each(CHUNK_COUNTS)("allows no trim if its writer dies after chunk %i", async (chunks) => {
    const { replica, simClient } = await fixture.replicate();
    await fixture.propose(replica, ...longLines(1, 5));
    void replica.snapshot();
    await fixture.until("the chunk", () => countRecords("chunk") === chunks);
    simClient.kill();
    await fixture.runFor(1_000);
    await expectNoSnapshot();
    expect(await fixture.linesOfNewReplica()).toEqual(longLines(1, 5));
  });

  it.each(CHUNK_COUNTS)("is completed if the leader dies after chunk %i", async (chunks) => {
    const { replica } = await fixture.replicate();
    await fixture.propose(replica, ...longLines(1, 5));
    const written = replica.snapshot();
    await fixture.until("the chunk", () => countRecords("chunk") === chunks);
    expect(fixture.row.snapshot).toBeNull();
    await fixture.scenario.replaceLeader();
    await fixture.wait(written);
    expect(countRecords("chunk")).toBe(4);
    await fixture.trim();
    expect(await fixture.linesOfNewReplica()).toEqual(longLines(1, 5));
  });

  it("allows no trim on any node if a new leader truncates its snapshot record", async () => {
    const { scenario } = fixture;
    const { replica, simClient } = await fixture.replicate();
    await fixture.propose(replica, ...longLines(1, 5));
    const leader = scenario.leader()!;
    const old = scenario.replica(leader.id);
    const operator = await scenario.connectClient(leader.host);
    await fixture.wait(operator.stateMachines());
    void replica.snapshot();
    await fixture.until(
      "all chunks are committed",
      () => countRecords("chunk") === 4 && old.core.commitIndex === old.log.lastIndex,
    );
    scenario.cluster.partition([leader], scenario.cluster.others(leader));
    await fixture.until("the snapshot record", () => countRecords("snapshot", leader.id) === 1);
    simClient.kill();
    // The isolated leader accepts a trim that relies on the uncommitted snapshot record.
    const trim = operator.trim(replica.id + 6).catch(() => {});
    await fixture.until("the trim entry", () => old.log.state.summary.trim.index > 0);
    await operator.close();
    await trim;
    await fixture.until("a new leader", () => ![null, leader].includes(scenario.leader()));
    scenario.cluster.partition([leader], scenario.cluster.others(leader), "heal");
    await fixture.until("the truncation", () => countRecords("snapshot", leader.id) === 0);
    for (const { log } of scenario.replicas()) {
      expect(log.state.summary.stateMachines.rows).toMatchObject([{ snapshot: null }]);
      expect(log.firstReadableIndex).toBe(1);
    }
    await expectNoSnapshot();
    expect(await fixture.linesOfNewReplica()).toEqual(longLines(1, 5));
  });
});

describe("a snapshot record", () => {
  it.each([
    ["itself", 1],
    ["later entries", 1_000],
  ])("has no effect if it claims to include %s", async (_, distance) => {
    const { replica } = await fixture.replicate();
    await fixture.propose(replica, "a");
    // The snapshot has one chunk, which directly precedes the record.
    const attempt = {
      id: replica.id,
      attemptId: 1,
      lastIncludedIndex: replica.appliedIndex + 1 + distance,
    };
    for (const step of fixture.snapshotSteps(attempt, ["forged"])) await step();
    await expectNoSnapshot();
    expect(await fixture.linesOfNewReplica()).toEqual(["a"]);
  });

  it("is rejected if it is malformed, so that it cannot stop the nodes", async () => {
    await fixture.replicate();
    for (const payloads of [[Uint8Array.of(1, 2, 3)], [Uint8Array.of(0x92, 2, 2)]])
      await expect(fixture.append("snapshot", payloads)).rejects.toMatchObject({
        code: "REJECTED",
      });
    expect(countRecords("snapshot")).toBe(0);
  });
});

describe("a running replica", () => {
  it("writes no snapshot until the log has grown by the minimum", async () => {
    const { replica } = await fixture.replicate(JOURNAL, EAGER);
    await fixture.propose(replica, ...longLines(1, 10));
    await fixture.runFor(20_000);
    expect(fixture.row.snapshot).toBeNull();
    await fixture.propose(replica, ...longLines(11, 20));
    await fixture.until("a snapshot", () => fixture.row.snapshot !== null);
  });

  it("writes the next snapshot only after the log has grown by four times the last one", async () => {
    const { replica } = await fixture.replicate(JOURNAL, EAGER);
    await fixture.propose(replica, ...longLines(1, 50));
    await fixture.until("a snapshot", () => fixture.row.snapshot !== null);
    const first = fixture.row.snapshot!;
    await fixture.wait(fixture.admin.send("x".repeat(3.5 * first.bytes)));
    await fixture.runFor(20_000);
    expect(fixture.row.snapshot).toEqual(first);
    await fixture.wait(fixture.admin.send("x".repeat(first.bytes)));
    await fixture.until(
      "the next snapshot",
      () => fixture.row.snapshot?.attemptId !== first.attemptId,
    );
  });

  it("does not write snapshots in a loop if the estimate of their size is far too low", async () => {
    const { replica } = await fixture.replicate({ ...JOURNAL, estimateBytes: () => 1 }, EAGER);
    await fixture.propose(replica, ...longLines(1, 50));
    await fixture.runFor(40_000);
    expect(countRecords("snapshot")).toBe(1);
  });

  it("leaves a due snapshot to the first of several replicas that starts to write it", async () => {
    const { replica } = await fixture.replicate(JOURNAL, EAGER);
    for (let others = 0; others < 3; others++) await fixture.replicate(JOURNAL, EAGER);
    await fixture.propose(replica, ...longLines(1, 50));
    await fixture.runFor(30_000);
    expect(countRecords("snapshot")).toBe(1);
  });

  it("abandons its attempt if the chunk of another replica precedes its own first chunk", async () => {
    const settings = { snapshotLimits: { ...EAGER.snapshotLimits, maxJitterMs: 0 } };
    const { replica } = await fixture.replicate(JOURNAL, settings);
    await fixture.replicate(JOURNAL, settings);
    await fixture.propose(replica, ...longLines(1, 50));
    await fixture.runFor(30_000);
    const needed = Math.ceil(fixture.row.snapshot!.bytes / CHUNK_BYTES);
    expect(countRecords("snapshot")).toBe(1);
    expect(countRecords("chunk")).toBeGreaterThan(needed);
    expect(countRecords("chunk")).toBeLessThan(needed + 5);
  });

  it("keeps applying commands while it encodes the values from snapshot()", async () => {
    const split: StateMachine<Journal, string, number> = {
      ...JOURNAL,
      snapshot: ({ lines }) => lines,
      restore: (lines) => ({ lines: lines as string[] }),
    };
    const { replica } = await fixture.replicate(split);
    await fixture.propose(replica, ...longLines(1, 30));
    const written = replica.snapshot();
    await fixture.until("the first chunk", () => countRecords("chunk") > 0);
    await fixture.propose(replica, "during");
    expect(fixture.row.snapshot).toBeNull();
    await fixture.wait(written);
    await fixture.trim();
    const second = await fixture.replicate(split);
    expect(await fixture.lines(second.replica)).toEqual([...longLines(1, 30), "during"]);
  });

  it("reports a state that is not plain data, and keeps serving", async () => {
    const errors: RaftError[] = [];
    const { client } = await fixture.connect(EAGER);
    const definition = {
      initial: () => ({ links: [] as URL[] }),
      apply: (state: { links: URL[] }, path: string) => state.links.push(new URL(path, "http://a")),
    };
    const onSnapshotError = (error: RaftError): void => void errors.push(error);
    const replica = await fixture.wait(
      client.replicate("journal", definition, { onSnapshotError }),
    );
    await fixture.wait(replica.propose("x".repeat(3_000)));
    await fixture.until("two attempts", () => errors.length === 2);
    expect(errors[0]).toMatchObject({ code: "SNAPSHOT_FAILED" });
    expect(errors[0]?.summary).toContain("state.links[0] is an instance of URL");
    expect((await fixture.failure(replica.snapshot())).code).toBe("SNAPSHOT_FAILED");
    expect(await fixture.wait(replica.propose("y"))).toBe(2);
    expect(countRecords("chunk")).toBe(0);
  });

  it("stops with TRIMMED if a trim overtakes it while it is paused", async () => {
    const { replica } = await fixture.replicate();
    const paused = await fixture.replicate();
    paused.simClient.process.pause();
    await fixture.runFor(2_000);
    await fixture.propose(replica, ...longLines(1, 5));
    await fixture.wait(replica.snapshot());
    await fixture.trim();
    await fixture.runFor(500);
    paused.simClient.process.resume();
    expect((await fixture.failure(paused.replica.closed)).code).toBe("TRIMMED");
    expect((await fixture.failure(paused.replica.read(() => 0, { stale: true }))).code).toBe(
      "TRIMMED",
    );
    const restarted = await fixture.wait(paused.client.replicate("journal", JOURNAL));
    expect(await fixture.lines(restarted)).toEqual(longLines(1, 5));
  });
});

describe("StateMachineReplica.snapshot", () => {
  it("writes one snapshot for all calls that wait for the same write to begin", async () => {
    const { replica } = await fixture.replicate();
    await fixture.propose(replica, "a");
    const calls = Array.from({ length: 20 }, () => replica.snapshot());
    await fixture.until("the first chunk", () => countRecords("chunk") > 0);
    const index = await fixture.appendCommand(replica.id, "b");
    await fixture.wait(Promise.all([...calls, replica.snapshot()]));
    expect(countRecords("snapshot")).toBe(2);
    expect(lastIncludedIndexOf(fixture.row)).toBeGreaterThanOrEqual(index);
  });
});

describe("a replica that is closed while a snapshot is due", () => {
  it("gives up during an outage, even if the client has no timeout", async () => {
    const program = await fixture.replicate(JOURNAL, { ...EAGER, timeoutMs: Infinity });
    await fixture.propose(program.replica, "x".repeat(3_000));
    fixture.isolate(program);
    await fixture.wait(program.client.close());
    await expect(program.replica.closed).resolves.toBeUndefined();
  });

  it("reports an error from onSnapshotError as a warning, and still closes", async () => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    const program = await fixture.connect(EAGER);
    const onSnapshotError = (): never => {
      throw new Error("the logger is closed");
    };
    const started = program.client.replicate("journal", JOURNAL, { onSnapshotError });
    const replica = await fixture.wait(started);
    await fixture.propose(replica, "x".repeat(3_000));
    fixture.isolate(program);
    await fixture.wait(replica.close());
    expect(warn.mock.lastCall?.[0]).toContain("the logger is closed");
    warn.mockRestore();
  });
});

describe("short-lived replicas", () => {
  const counts = {
    initial: () => ({ byWord: new Map<string, number>() }),
    apply({ byWord }: { byWord: Map<string, number> }, [word]: [string, string]): number {
      byWord.set(word, (byWord.get(word) ?? 0) + 1);
      return byWord.get(word)!;
    },
  };

  it.each(["the replica", "only the client"])(
    "write a due snapshot when a program closes %s, and a Map survives it",
    async (what) => {
      const snapshots = new Set<number | undefined>();
      for (let run = 1; run <= 8; run++) {
        const { client } = await fixture.connect(EAGER);
        const replica = await fixture.wait(client.replicate("journal", counts));
        expect(await fixture.wait(replica.propose(["word", "x".repeat(900)]))).toBe(run);
        if (what === "the replica") await fixture.wait(replica.close());
        await fixture.wait(client.close());
        await replica.closed;
        snapshots.add(fixture.row.snapshot?.attemptId);
        await fixture.trim();
      }
      snapshots.delete(undefined);
      expect(snapshots.size).toBeGreaterThanOrEqual(2);
      expect(snapshots.size).toBeLessThan(8);
    },
  );
});
