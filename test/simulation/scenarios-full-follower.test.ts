/** Tests what a follower with a full disk keeps in memory, and how it catches up again. */

import { describe, expect, it, onTestFinished, vi } from "vitest";
import { DiskQuorum } from "../../src/node/disk-space/disk-quorum.ts";
import { LogTrimmer } from "../../src/node/disk-space/log-trimmer.ts";
import { CATCH_UP_INFLIGHT_FACTOR } from "../../src/raft/replication.ts";
import { LOG_LIMITS } from "../../src/storage/types.ts";
import { HEALTHY_LINK } from "../../src/teaching/simulator/network.ts";
import type { RaftClient } from "../../src/client/client.ts";
import { CleaningFixture } from "../support/simulator/cleaning-fixture.ts";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import type { RunPlan } from "../support/simulator/plan.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const RECEIVE_BUFFER_BYTES = 131_072;
/** The in-flight limit of a lagging follower. A receive window is half of the buffer. */
const WINDOW_BYTES = (CATCH_UP_INFLIGHT_FACTOR * RECEIVE_BUFFER_BYTES) / 2;
const ENTRY_BYTES = 10_000;
/** The free space that is too little for entries, but enough for the file that a trim needs. */
const TRIM_FILE_BYTES = 30_000;

let fixture: ScenarioFixture;
let client: RaftClient;

async function start(plan: Partial<RunPlan> = {}, invariants?: []): Promise<void> {
  fixture = await ScenarioFixture.bootstrapped(
    {
      receiveBufferBytes: RECEIVE_BUFFER_BYTES,
      ...plan,
    },
    invariants,
  );
  client = await fixture.connectClient(fixture.machine(1).host);
  await write(30);
}

const logOf = ({ id }: FaultyMachine) => fixture.replica(id).log;
const leaderLog = () => logOf(fixture.leader()!);
const followers = () =>
  [...fixture.cluster.machines.values()].filter((machine) => machine !== fixture.leader());

async function write(count: number, bytes = ENTRY_BYTES, pauseMs = 0): Promise<void> {
  for (let sent = 0; sent < count; sent++) {
    await fixture.waitFor("an append", client.send(new Uint8Array(bytes)));
    await fixture.runFor(pauseMs / fixture.cluster.electionTimeoutMs);
  }
}

/** Lets other files take all of a disk but `freeBytes`. */
function fill(machine: FaultyMachine, freeBytes = 0): FaultyMachine {
  machine.disk.capacityBytes = machine.disk.usedBytes() + freeBytes;
  return machine;
}

/** Lets other files fill a large disk, so that only essential entries may use its last 2 MB. */
function fillToReserve({ disk }: FaultyMachine): void {
  const usedBytes = disk.usedBytes.bind(disk);
  vi.spyOn(disk, "usedBytes").mockImplementation(() => usedBytes() + 100e6);
  disk.capacityBytes = disk.usedBytes() + 2e6;
}

function expectCatchUp(machine: FaultyMachine): Promise<void> {
  const { lastIndex } = leaderLog();
  return fixture.runUntil("the catch-up", () => {
    const replica = machine.node?.replica;
    return replica?.log.isInstalling === false && replica.log.durableIndex >= lastIndex;
  });
}

describe("the memory of a full follower", () => {
  it.each([
    ["slow", "small", 600, 800, 60],
    ["fast", "small", 1_500, 300, 0],
    ["slow", "large", 12, 60_000, 450],
    ["fast", "large", 30, 60_000, 0],
  ])(
    "holds one window under a %s writer of %s entries",
    async (_speed, _size, count, bytes, pauseMs) => {
      await start();
      const full = fill(fixture.follower());
      await write(count, bytes, pauseMs);
      await fixture.runFor(10);
      expect(logOf(full).unflushedBytes).toBeGreaterThan(0);
      expect(logOf(full).unflushedBytes).toBeLessThan(WINDOW_BYTES + bytes + 100);
      full.disk.capacityBytes = Infinity;
      await expectCatchUp(full);
    },
  );

  it("holds one window although packets are lost", async () => {
    await start({ linkQuality: { ...HEALTHY_LINK, loss: 0.1 } });
    const full = fill(fixture.follower());
    await write(100, ENTRY_BYTES, 200);
    expect(logOf(full).unflushedBytes).toBeGreaterThan(0);
    expect(logOf(full).unflushedBytes).toBeLessThan(WINDOW_BYTES + ENTRY_BYTES);
  });

  it("grows by one window and one probe for each election, also on a former leader", async () => {
    await start();
    const full = fill(fixture.leader()!);
    for (let elections = 0; elections < 3; elections++) {
      const { unflushedBytes } = logOf(full);
      await write(60, ENTRY_BYTES, 50);
      expect(logOf(full).unflushedBytes - unflushedBytes).toBeLessThan(WINDOW_BYTES + 60_000);
      expect(logOf(full).unflushedBytes).toBeGreaterThan(0);
      const { id } = followers().find((machine) => machine !== full)!;
      await fixture.waitFor("the transfer", client.transferLeadership(id));
    }
    full.disk.capacityBytes = Infinity;
    await expectCatchUp(full);
  });
});

describe("a full follower that reaches its limit of 300 MB", () => {
  /** The part of the limit that the tests really send. */
  const ROOM_BYTES = 500_000;

  /** Stalls the commits of five nodes under four leaders. The follower starts near its limit. */
  async function stall() {
    // The invariants are off, because their bound on memory does not allow for a stall.
    await start({ nodes: 5 }, []);
    const [full, ...others] = followers();
    fill(full!, TRIM_FILE_BYTES);
    await write(30, 60_000, 20);
    const log = logOf(full!);
    const real = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(log), "unflushedBytes")!;
    const heldBytes = (): number => real.get!.call(log);
    const offsetBytes = 300e6 - ROOM_BYTES - heldBytes();
    const unflushedBytes = (): number => (heldBytes() === 0 ? 0 : heldBytes() + offsetBytes);
    Object.defineProperty(log, "unflushedBytes", { get: unflushedBytes });
    const dead = others.slice(1);
    for (const machine of dead) machine.kill();
    client.send("stalled").catch(() => {});
    const { core } = fixture.replica(full!.id);
    const firstTerm = core.term;
    await fixture.runUntil("the limit", () => log.unflushedBytes >= 300e6);
    for (let term = firstTerm + 1; term <= firstTerm + 3; term++)
      await fixture.runUntil("a new leader", () => core.term >= term && core.leader !== null);
    await fixture.runFor(3);
    return { full: full!, dead };
  }

  it("takes no more from later leaders, and ends the stall once it has space", async () => {
    const { full } = await stall();
    expect(logOf(full).unflushedBytes).toBeLessThan(300e6 + 61_000);
    full.disk.capacityBytes = Infinity;
    await fixture.waitFor("an append", client.send("after", { timeoutMs: 60_000 }));
  });

  it("is sent only a trickle, and is freed by a trim after its log", async () => {
    const { full, dead } = await stall();
    let sentBytes = 0;
    fixture.cluster.network.interceptor = (_from, to, datagram) => {
      if (to.host === full.host) sentBytes += datagram.length;
      return 0;
    };
    await fixture.runFor(10);
    // A retransmission for each reply, instead of each heartbeat, would saturate the link.
    expect(sentBytes).toBeLessThan(200 * 61_000);
    for (const machine of dead) machine.start();
    const { index } = await fixture.waitFor("an append", client.send("a", { timeoutMs: 60_000 }));
    await fixture.waitFor("the trim", client.trim(index));
    await expectCatchUp(full);
  });
});

describe("a follower with disk space that the quorum needs", () => {
  it("holds about 8 MB of its backlog in memory while a sync lasts", async () => {
    await start({ limits: LOG_LIMITS });
    const [slow, other] = followers();
    const flush = vi.spyOn(logOf(slow!), "flush").mockReturnValue(false);
    await write(200, 60_000, 20);
    other!.kill();
    const append = client.send("last", { timeoutMs: 60_000 });
    // One window for each sync would prolong the outage.
    await fixture.runUntil("the allowance", () => logOf(slow!).unflushedBytes > 7e6);
    await fixture.runFor(5);
    expect(logOf(slow!).unflushedBytes).toBeLessThan(9e6);
    flush.mockRestore();
    await fixture.waitFor("the append", append);
  });
});

describe("a full follower", () => {
  it.each(
    [ENTRY_BYTES, 60_000].flatMap((bytes) => [-1, 0, 1, 10].map((offset) => [offset, bytes])),
  )("is freed by a trim that ends %i entries of %i bytes after its log", async (offset, bytes) => {
    await start();
    const full = fixture.follower();
    await write(5, 300_000);
    fillToReserve(full);
    await fixture.runFor(5);
    await write(bytes === ENTRY_BYTES ? 50 : 12, bytes);
    await fixture.runFor(5);
    const before = Math.min(logOf(full).lastIndex + offset + 1, leaderLog().lastIndex);
    await fixture.waitFor("the trim", client.trim(before));
    await expectCatchUp(full);
  });

  it("is freed by a trim within its log, although it does not receive the trim entry", async () => {
    await start();
    await write(100);
    const { lastIndex } = leaderLog();
    const full = fill(fixture.follower(), TRIM_FILE_BYTES);
    await write(50);
    await fixture.waitFor("the trim", client.trim(lastIndex));
    await expectCatchUp(full);
  });

  it("is freed by a cleaning beyond its last entry, and gets the user entries back", async () => {
    const cleaning = await CleaningFixture.start(undefined, 16e6);
    fixture = cleaning.scenario;
    await fixture.send(cleaning.client, "kept");
    await cleaning.write(100);
    const full = fill(fixture.follower(), TRIM_FILE_BYTES);
    await cleaning.write(200);
    const { lastIndex } = logOf(full);
    const limit = vi
      .spyOn(LogTrimmer.prototype, "defaultLimitBytes", "get")
      .mockReturnValue(100_000);
    onTestFinished(() => limit.mockRestore());
    await fixture.runUntil("the cleaning", () => leaderLog().baseIndex > lastIndex);
    await expectCatchUp(full);
    await cleaning.runSeconds(1);
    expect(fixture.entries(full.id)).toEqual(["kept"]);
  });

  it("serves a read of the entries in its memory without waiting for another write", async () => {
    await start({ receiveBufferBytes: 1e6 });
    const full = fill(fixture.follower());
    await write(40);
    await fixture.runFor(5);
    await write(1);
    expect(logOf(full).durableIndex).toBeLessThan(leaderLog().lastIndex);
    const nowMs = full.process!.clock.monotonicMs();
    const read = new Promise((respond) =>
      fixture.replica(full.id).reads.awaitCurrent(respond, nowMs),
    );
    expect(await fixture.waitFor("the read", read)).toMatchObject({ index: leaderLog().lastIndex });
  });

  it("catches up after a restart that a quiet leader misses", async () => {
    await start();
    const full = fill(fixture.follower());
    await write(50);
    await fixture.runFor(5);
    vi.spyOn(fixture.replica(fixture.leader()!.id).core, "reportPeerRestarted").mockReturnValue();
    full.kill();
    full.disk.capacityBytes = Infinity;
    full.start();
    await expectCatchUp(full);
  });

  it.each(["the leader", "the other follower"])("commits a trim if %s is dead", async (dead) => {
    await start();
    const [full, other] = followers();
    fillToReserve(full!);
    await fixture.runFor(5);
    await write(80, ENTRY_BYTES, 100);
    expect(logOf(full!).durableIndex).toBeLessThan(leaderLog().lastIndex - 50);
    const { lastIndex } = leaderLog();
    (dead === "the leader" ? fixture.leader() : other)!.kill();
    await fixture.runFor(3);
    expect(await fixture.waitFor("the trim", client.trim(lastIndex))).toBe(lastIndex);
  });

  it("receives more than a follower with space if the quorum needs it", async () => {
    // The invariants are off, because their bound on memory does not allow for a stall.
    await start({ limits: LOG_LIMITS }, []);
    const [full, other] = followers();
    fill(full!);
    await write(350, 60_000, 20);
    other!.kill();
    client.send("stalled").catch(() => {});
    await fixture.runUntil("the backlog", () => logOf(full!).unflushedBytes > 10e6);
  });

  it("commits a trim behind several windows if both followers fill up at once", async () => {
    await start();
    const { lastIndex } = leaderLog();
    // The leader accepts entries until the followers' next reports arrive.
    const reports = vi.spyOn(DiskQuorum.prototype, "isFull").mockReturnValue(false);
    onTestFinished(() => reports.mockRestore());
    followers().forEach(fillToReserve);
    await fixture.runFor(5);
    const appends = Promise.allSettled(
      Array.from({ length: 60 }, () => client.send(new Uint8Array(ENTRY_BYTES))),
    );
    await fixture.runFor(1);
    reports.mockRestore();
    expect(leaderLog().lastIndex - leaderLog().commitIndex).toBeGreaterThan(20);
    expect(await fixture.waitFor("the trim", client.trim(lastIndex))).toBe(lastIndex);
    await fixture.waitFor("the appends", appends);
  });

  it.each(["entries", "a snapshot"])("does not report %s in memory as disk usage", async (held) => {
    await start();
    const full = fill(fixture.follower());
    await write(80);
    if (held === "a snapshot")
      await fixture.waitFor("the trim", client.trim(leaderLog().lastIndex));
    await fixture.runFor(10);
    const { nodes } = await fixture.waitFor("the status", client.status());
    const { logBytes, diskBytes } = nodes.find(({ id }) => id === full.id)!.disk!;
    expect(logBytes).toBeGreaterThan(30 * ENTRY_BYTES);
    expect(logBytes).toBeLessThan(diskBytes);
  });
});
