/** Compares the verdict of `raft verify` on a backup with what a restore really brings back. */

import { describe, expect, it } from "vitest";
import { runToCompletion } from "../../src/base/steps.ts";
import type { RaftClient } from "../../src/client/client.ts";
import type { RaftError } from "../../src/client/errors.ts";
import { headKey, parseHead, slotPrefix } from "../../src/formats/snapshot-head.ts";
import { listSegmentNames } from "../../src/storage/log/file-names.ts";
import { OfflineLog } from "../../src/storage/offline/offline-log.ts";
import { verifyDisk } from "../../src/storage/offline/verify.ts";
import { checkCompleteness } from "../../src/kv/offline/completeness.ts";
import { CleaningFixture } from "../support/simulator/cleaning-fixture.ts";
import { backUpTo, restoreOn } from "../support/simulator/recovery-commands.ts";
import { FakeDisk } from "../support/storage/fake-disk.ts";

const COUNTER = {
  initial: () => ({ value: 0 }),
  apply: (state: { value: number }, amount: number) => (state.value += amount),
  snapshot: (state: { value: number }) => String(state.value),
  restore: (snapshot: string) => ({ value: Number(snapshot) }),
};

let fixture: CleaningFixture;
let client: RaftClient;
let backup: FakeDisk;
/** The value that each counter has acknowledged. */
let values: Map<string, number>;

const wait = <T>(promise: Promise<T>): Promise<T> => fixture.wait(promise);
const backUp = (historyBytes?: number) =>
  wait(backUpTo(fixture.scenario.cluster, backup, undefined, { historyBytes }));
const readHead = async (name: string) =>
  parseHead((await wait(client.kv.get(headKey(name))))!.value)!;

async function startCluster(): Promise<void> {
  // The invariants do not allow a machine to move to a restored cluster.
  fixture = await CleaningFixture.start([]);
  ({ client } = fixture);
  backup = new FakeDisk();
  values = new Map();
}

async function runProgram(name: string, ...steps: readonly ("add" | "save")[]): Promise<void> {
  const replica = await wait(client.replicate(name, COUNTER));
  for (const step of steps)
    if (step === "add") values.set(name, await wait(replica.propose(1)));
    else await wait(replica.saveSnapshot());
  replica.close();
}

async function restoreFrom(disk: FakeDisk, to?: number): Promise<void> {
  const { scenario } = fixture;
  restoreOn(scenario.cluster, scenario.machine(1), disk, to);
  client = await scenario.connectClient(scenario.machine(1).host);
  // Let the locks of the old cluster expire, because a save would wait for that.
  await fixture.runSeconds(16);
}

/** Restores the cluster, and starts a new backup. */
async function replaceCluster(): Promise<void> {
  await backUp();
  await restoreFrom(backup);
  backup = new FakeDisk();
}

/**
 * Checks that a restore brings back the store, and exactly those counters that are not reported.
 *
 * @returns The names of the lost counters, or "store" if the backup cannot be restored.
 */
async function checkVerdict(disk: FakeDisk, to?: number): Promise<string> {
  expect(verifyDisk(disk).ok).toBe(true);
  const steps = checkCompleteness(OfflineLog.open(disk)!, disk, to);
  const { defects, lostStateMachines } = runToCompletion(steps);
  if (defects.length > 0) return "store";
  await restoreFrom(disk, to);
  expect(await fixture.readCount(client)).toBe(fixture.count);
  for (const [name, value] of values) {
    const outcome = await wait(client.replicate(name, COUNTER)).then(
      (replica) => wait(replica.read((state) => state.value)),
      (error: RaftError) => error.code,
    );
    expect(outcome, name).toBe(lostStateMachines.find((lost) => lost.name === name)?.code ?? value);
  }
  return lostStateMachines.map(({ name }) => name).join(" ");
}

describe("the verification of a backup", () => {
  it.each(["plain", "cleaned log", "cleaned backup", "trimmed log", "restored cluster"])(
    "predicts the restore after a pruning at every file boundary (%s)",
    async (history) => {
      await startCluster();
      await runProgram("busy", "add");
      if (history === "restored cluster") await replaceCluster();
      const days = [
        () => runProgram("busy", "add"),
        () => runProgram("idle", "add", "save"),
        () => runProgram("unsaved", "add", "save", "add"),
        () => runProgram("busy", "save", "add"),
        () => runProgram("busy", "add"),
      ];
      for (const work of days) {
        await fixture.put(0, client);
        await work();
        await (history === "cleaned log" ? fixture.churn() : fixture.write(1, client));
        await backUp(history === "cleaned backup" ? 1 : undefined);
      }
      if (history === "trimmed log") await wait(client.trim((await readHead("idle")).index + 1));
      await fixture.put(0, client);
      const { lastIndex } = fixture.log;
      await wait(client.send("left out by --to"));
      await backUp();

      const verdicts: string[] = [];
      for (const oldest of listSegmentNames(backup)) {
        verdicts.push(await checkVerdict(backup));
        expect(await checkVerdict(backup, lastIndex)).toBe(verdicts.at(-1));
        backup.remove(oldest);
      }
      // A cleaning of the backup merges its oldest files, so none of them is dispensable.
      expect(verdicts.lastIndexOf("")).toBeGreaterThanOrEqual(history === "cleaned backup" ? 0 : 1);
      expect(verdicts).toContain("busy idle unsaved");
      expect(verdicts.at(-1)).toBe("store");
    },
  );

  it("passes if the log begins directly after a snapshot", async () => {
    await startCluster();
    await runProgram("counter", "add", "save", "add");
    await fixture.write(0);
    const first = await wait(client.trim((await readHead("counter")).index + 1));
    expect(await backUp()).toMatchObject({ first });
    expect(await checkVerdict(backup)).toBe("");
  });

  it("reports a snapshot that lacks a chunk, unless the restore ends before the deletion", async () => {
    await startCluster();
    await runProgram("counter", "add", "save");
    const { lastIndex } = fixture.log;
    const { slot } = await readHead("counter");
    await wait(client.kv.delete({ prefix: slotPrefix("counter", slot) }));
    await backUp();
    expect(await checkVerdict(backup)).toBe("counter");
    expect(await checkVerdict(backup, lastIndex)).toBe("");
  });

  it("ignores invalid heads, and those of other logs or other continuations", async () => {
    await startCluster();
    await replaceCluster();
    await backUp();
    await fixture.write(0, client);
    await runProgram("counter", "add");
    const head = await readHead("counter");
    const heads = {
      invalid: { index: 1 },
      imported: { ...head, index: 1, logId: "0".repeat(32) },
      skipped: { ...head, index: client.bootstrapRecord!.predecessor!.index + 5 },
      ahead: { ...head, index: head.index + 1e6 },
    };
    for (const [name, value] of Object.entries(heads))
      await wait(client.kv.put(headKey(name), JSON.stringify(value)));
    await backUp();
    backup.remove(listSegmentNames(backup)[0]!);
    expect(await checkVerdict(backup)).toBe("");
  });
});
