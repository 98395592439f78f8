/**
 * Runs a simulated cluster through a year without an operator's chores: a busy store, a few user
 * entries a day and a backup every night. One machine is replaced, one clock resets, and the whole
 * cluster is lost and restored once.
 *
 * All sizes are about a thousandth of the real ones, and the clocks skip the idle part of each day.
 */

import { expect, it } from "vitest";
import { runToCompletion } from "../../src/base/steps.ts";
import type { RaftClient } from "../../src/client/client.ts";
import type { LogEntry } from "../../src/client/types.ts";
import { DAY_MS } from "../../src/diagnostics/durations.ts";
import { SNAPSHOT_LIMITS } from "../../src/formats/snapshots.ts";
import { checkCompleteness } from "../../src/kv/offline/completeness.ts";
import { OfflineLog } from "../../src/storage/offline/offline-log.ts";
import { restore } from "../../src/storage/recovery/restore.ts";
import { verifyDisk } from "../../src/storage/offline/verify.ts";
import { SimulatedEtcdFixture } from "../support/etcd/simulated-etcd-fixture.ts";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { backUpTo } from "../support/simulator/recovery-commands.ts";
import { FakeDisk } from "../support/storage/fake-disk.ts";
import { offlineEntries } from "../support/storage/offline-entries.ts";

const DAYS = 365;
const [REPLACEMENT_DAY, CLOCK_RESET_DAY, RESTORE_DAY] = [90, 180, 270];
/** The size of a disk. The store writes as much every four days. */
const DISK_BYTES = 2_000_000;
const HISTORY_BYTES = 512_000;
const KEYS = 10;
const VALUE_BYTES = 8_000;
const ROUNDS_PER_DAY = 6;

/** A cluster, its backup, and what its users have been told. */
class Year {
  backup = new FakeDisk();
  /** The user entries, as they were read on the day on which they were written. */
  readonly entries: LogEntry[] = [];
  readonly values = new Map<string, string>();
  revision = 0;
  readonly #etcd: SimulatedEtcdFixture;
  #client: RaftClient;

  constructor(etcd: SimulatedEtcdFixture) {
    this.#etcd = etcd;
    this.#client = etcd.sim.admin;
    etcd.limits = { defaultQuotaBytes: 200_000, maxHistoryBytes: 16_000, historyShare: 0.25 };
    const waits = { quietMs: 500 };
    etcd.snapshotLimits = { ...SNAPSHOT_LIMITS, ...waits, minLogBytes: 16_000, chunkBytes: 16_000 };
  }

  get machines(): readonly FaultyMachine[] {
    return [...this.#etcd.sim.scenario.cluster.machines.values()];
  }

  /** Starts a machine if it is down, with its store service. */
  async start(machine: FaultyMachine): Promise<void> {
    machine.disk.capacityBytes = DISK_BYTES;
    if (!machine.running) machine.start();
    await this.#etcd.spawnService(machine);
  }

  async work(day: number): Promise<void> {
    const { sim } = this.#etcd;
    for (let round = 0; round < ROUNDS_PER_DAY; round++) {
      const puts = Array.from({ length: KEYS }, async (_, i) => {
        const [key, value] = [`key ${i}`, `day ${day}, round ${round}`.padEnd(VALUE_BYTES)];
        const { revision } = await this.#client.kv.put(key, value);
        this.values.set(key, value);
        return revision;
      });
      const revisions = await sim.wait(Promise.all(puts));
      expect(Math.min(...revisions)).toBeGreaterThan(this.revision);
      this.revision = Math.max(...revisions);
      if (round % 2 === 0) {
        const { index } = await sim.wait(this.#client.send(`audit ${day}.${round}`));
        this.entries.push(...(await sim.wait(Array.fromAsync(this.#client.log({ from: index })))));
      }
      await sim.runFor(600);
    }
  }

  async backUp(): Promise<void> {
    const { sim } = this.#etcd;
    const run = backUpTo(sim.scenario.cluster, this.backup, undefined, {
      historyBytes: HISTORY_BYTES,
    });
    expect(await sim.wait(run)).toMatchObject({ type: "copied", first: 1 });
  }

  /** Moves the clocks of some machines and of their processes. */
  setClocks(byMs: number, machines = this.machines): void {
    for (const machine of machines) {
      machine.wallClockOffsetMs += byMs;
      machine.process?.jumpWallClock(byMs);
      this.#etcd.services.get(machine)?.program.process.jumpWallClock(byMs);
    }
  }

  async replace(machine: FaultyMachine): Promise<void> {
    const { sim } = this.#etcd;
    machine.wipe();
    await this.start(machine);
    await sim.wait(this.#client.replaceMember(machine.id, { timeoutMs: 30_000 }));
  }

  /** Loses all disks, and builds a new cluster of three from the backup. */
  async restore(): Promise<void> {
    const { sim } = this.#etcd;
    const { cluster } = sim.scenario;
    const [first, ...others] = this.machines as [FaultyMachine, ...FaultyMachine[]];
    for (const machine of this.machines) machine.wipe();
    for (const program of cluster.clients) program.kill();
    const nowMs = Math.floor(first.wallClockOffsetMs + cluster.nowMs);
    const member = { cluster: cluster.key.cluster, id: 1, incarnation: "7".repeat(32), nowMs };
    const source = OfflineLog.open(this.backup)!;
    runToCompletion(restore(source, first.disk, { ...member, requiresKey: false }));
    await this.start(first);
    this.#client = await sim.scenario.connectClient(first.host, { timeoutMs: 30_000 });
    for (const machine of others) {
      await this.start(machine);
      await sim.wait(this.#client.addMember(machine.id));
    }
    this.backup = new FakeDisk();
  }

  /** Checks every entry and key on each node and in the backup, and the status. */
  async check(): Promise<void> {
    const { sim } = this.#etcd;
    for (const { id: node } of this.machines)
      expect(await sim.wait(Array.fromAsync(this.#client.log({ node })))).toEqual(this.entries);
    const { entries } = await sim.wait(this.#client.kv.list({ prefix: "" }));
    expect(new Map(entries.map(({ key, value }) => [key, value]))).toEqual(this.values);
    // These small disks can be full between a snapshot and the cleaning that follows it.
    await sim.runFor(2_000);
    const { failureTolerance, reports } = await sim.wait(this.#client.status());
    expect([failureTolerance, reports.flatMap(({ warnings }) => warnings)]).toEqual([1, []]);
    expect(verifyDisk(this.backup).ok).toBe(true);
    const log = OfflineLog.open(this.backup)!;
    expect(await offlineEntries(log)).toEqual(this.entries);
    expect(runToCompletion(checkCompleteness(log, this.backup))).toMatchObject({
      defects: [],
      store: { keys: KEYS, revision: this.revision },
    });
    // A deleted file would keep its space while it is open.
    log.close();
  }
}

it("runs for a year without chores", { timeout: 1_800_000 }, async () => {
  // The invariants do not allow a machine to move to a restored cluster.
  const etcd = await SimulatedEtcdFixture.start([]);
  const year = new Year(etcd);
  for (const machine of year.machines) await year.start(machine);
  await etcd.sim.runFor(3_000);
  for (let day = 1; day <= DAYS; day++) {
    if (day === REPLACEMENT_DAY) await year.replace(year.machines[2]!);
    if (day === RESTORE_DAY) await year.restore();
    // The leader's machine boots with a dead battery, and its clock is wrong for the whole day.
    const reset = day === CLOCK_RESET_DAY ? etcd.sim.scenario.leader()! : null;
    const errorMs = reset?.wallClockOffsetMs ?? 0;
    if (reset !== null) {
      reset.kill();
      year.setClocks(-errorMs, [reset]);
      await year.start(reset);
    }
    await year.work(day);
    if (reset !== null) year.setClocks(errorMs, [reset]);
    await year.backUp();
    year.setClocks(DAY_MS);
    // With its header and a placeholder, each user entry takes about 170 bytes.
    const userBytes = 170 * year.entries.length;
    for (const { disk } of year.machines)
      expect(disk.usedBytes(), `a disk on day ${day}`).toBeLessThan(1_100_000 + 3 * userBytes);
    expect(year.backup.usedBytes(), `the backup on day ${day}`).toBeLessThan(
      1_600_000 + 3 * userBytes,
    );
    if (day % 91 === 0) await year.check();
  }
  await year.check();
  expect(year.entries).toHaveLength(3 * DAYS);
  expect(year.backup.list().length).toBeLessThan(10);
  expect(etcd.sim.scenario.exits).toEqual([]);
});
