/** Fills the disks in varied histories, and then does what the text of the status advises. */

import { describe, expect, it, onTestFinished, vi } from "vitest";
import { isRaftError } from "../../src/client/errors.ts";
import { diagnoseStatus } from "../../src/client/status/diagnosis.ts";
import { commandMessageContext } from "../../src/diagnostics/message-context.ts";
import { DiskQuorum } from "../../src/node/disk-space/disk-quorum.ts";
import { LogCleaner } from "../../src/node/disk-space/log-cleaner.ts";
import { CleaningFixture } from "../support/simulator/cleaning-fixture.ts";
import { JOURNAL, type Journal } from "../support/simulator/journal-fixture.ts";

/** The status suggests no limit below 1 MB, so the disks cannot be much smaller. */
const DISK_BYTES = 5e6;
const ENTRY = "x".repeat(15_000);
/** The longest path: release a lock, run the program, save the store, and delete entries. */
const MAX_STEPS = 4;
/** The age of a snapshot at which a program replaces it when it starts. */
const SAVE_INTERVAL_MS = 600_000;
const DEFINITION = {
  ...JOURNAL,
  snapshot: (state: Journal) => JSON.stringify(state),
  restore: (snapshot: string) => JSON.parse(snapshot) as Journal,
};

const TRAITS = ["a cleaning", "a policy", "a busy store", "an idle head"] as const;
type Trait = (typeof TRAITS)[number] | "a crashed saver";

let fixture: CleaningFixture;
/** The indexes of the acknowledged entries that no advice has announced to delete. */
let indexes: number[];

const wait = <T>(promise: Promise<T>): Promise<T> => fixture.wait(promise);

/** Resolves with false if a write is refused for lack of space. */
function isAccepted(write: Promise<unknown>): Promise<boolean> {
  return write.then(
    () => true,
    (error: unknown) => (isRaftError(error, "DISK_FULL") ? false : Promise.reject(error)),
  );
}

async function send(count = 1): Promise<void> {
  for (let sent = 0; sent < count; sent++)
    indexes.push((await wait(fixture.client.send(ENTRY, { timeoutMs: 3_000 }))).index);
}

/** Starts a replica in a new process, whose clock is ahead so that the test need not wait. */
async function startProgram(laterMs: number) {
  const program = fixture.scenario.cluster.addClient();
  const { clock } = program.process;
  const spy = vi.spyOn(clock, "wallMs").mockReturnValue(clock.wallMs() + laterMs);
  onTestFinished(() => spy.mockRestore());
  const client = await wait(program.connect());
  return { program, client, replica: await wait(client.replicate("journal", DEFINITION)) };
}

async function runProgramAgain(): Promise<void> {
  const { client, replica } = await startProgram(SAVE_INTERVAL_MS);
  expect(await wait(replica.read(({ lines }) => [...lines]))).toEqual(["unsaved"]);
  await wait(client.close());
}

async function fillDisks(
  nodes: number,
  traits: readonly Trait[],
  diskBytes = DISK_BYTES,
): Promise<void> {
  fixture = await CleaningFixture.start([], diskBytes, nodes);
  indexes = [];
  const saver = traits.includes("an idle head") ? await startProgram(0) : null;
  if (saver !== null) await wait(saver.replica.propose("unsaved"));
  saver?.replica.close();
  if (traits.includes("a crashed saver"))
    void saver!.client.withLock("snapshot-journal", () => new Promise(() => {}));
  await send(90);
  if (traits.includes("a cleaning")) await fixture.churn();
  // This limit is too large for the disk, so the policy itself deletes nothing.
  if (traits.includes("a policy"))
    await wait(fixture.client.setRetention({ bytes: 0.8 * diskBytes, ageMs: null }));
  while (await isAccepted(send(8)))
    if (traits.includes("a busy store")) await isAccepted(fixture.write(4));
  saver?.program.kill();
  await fixture.runSeconds(2);
}

async function readAdvice(): Promise<string> {
  const status = await wait(fixture.client.status());
  const problems = diagnoseStatus(status, commandMessageContext(status.cluster));
  // The simulated store services send no reports, which the status takes for a problem.
  return problems
    .filter(({ type }) => !type.startsWith("store"))
    .map(({ message }) => message)
    .join("\n");
}

/** Takes the first step of the advice that needs no larger disk. Returns whether it deletes. */
async function follow(advice: string): Promise<boolean> {
  const { client } = fixture;
  const [step = advice] = /Run its program|(?<=raft ).*(?= --cluster)/.exec(advice) ?? [];
  const argument = step.split(" ").at(-1)!;
  let firstIndex = 0;
  if (step === "Run its program") await runProgramAgain();
  else if (step === "kv defrag") await wait(client.kv.defragment());
  else if (step.startsWith("kv delete --prefix"))
    await wait(client.kv.delete({ prefix: argument }));
  else if (step.startsWith("trim --before")) {
    firstIndex = await wait(client.trim(Number(argument)));
    const [, amount, unit] = /about ([\d.]+) (k|M)B/.exec(advice)!;
    const deletedBytes = indexes.filter((index) => index < firstIndex).length * ENTRY.length;
    const announcedBytes = Number(amount) * (unit === "M" ? 1e6 : 1e3);
    expect(Math.abs(announcedBytes - deletedBytes)).toBeLessThan(0.15 * deletedBytes);
  } else {
    expect(step).toMatch(/^retention [\d.]+MB$/);
    const policy = { bytes: Number.parseFloat(argument) * 1e6, ageMs: null };
    firstIndex = await wait(client.setRetention(policy));
    const keptBytes = indexes.filter((index) => index >= firstIndex).length * ENTRY.length;
    expect(keptBytes).toBeGreaterThan(policy.bytes / 3);
  }
  indexes = indexes.filter((index) => index >= firstIndex);
  return firstIndex > 0;
}

async function expectRecovery(traits: readonly Trait[]): Promise<void> {
  for (let steps = 0, advice = await readAdvice(); advice !== ""; steps++) {
    expect(steps, advice).toBeLessThan(MAX_STEPS);
    const hasDeleted = await follow(advice);
    const entries = await fixture.read({ from: "oldest" });
    const kept = entries.filter(({ bytes }) => bytes.length === ENTRY.length);
    expect(kept.map(({ index }) => index).join()).toBe(indexes.join());
    await fixture.runSeconds(3);
    advice = await readAdvice();
    if (hasDeleted) expect(advice, "the status after a deletion").toBe("");
  }
  await send(3);
  expect(await fixture.readCount()).toBe(fixture.count);
  await fixture.put(1);
  if (traits.includes("an idle head")) await runProgramAgain();
}

/** Lets other files take all of the disks but `freeBytes`. */
async function addOtherFiles(freeBytes: number): Promise<void> {
  for (const { disk } of fixture.scenario.cluster.machines.values())
    disk.capacityBytes = disk.usedBytes() + freeBytes;
  await fixture.runSeconds(3);
}

const HISTORIES = TRAITS.reduce<Trait[][]>(
  (histories, trait) => histories.flatMap((history) => [history, [...history, trait]]),
  [[]],
).concat([["an idle head", "a crashed saver"]]);

describe.each([1, 3])("the advice for full disks in a cluster of %i", (nodes) => {
  it.each(HISTORIES.map((traits) => [traits.join(", ") || "only entries", traits] as const))(
    "makes the cluster writable, and deletes only what it says (%s)",
    async (_, traits) => {
      await fillDisks(nodes, traits);
      expect(await readAdvice()).toMatch(/too little free disk space/);
      await expectRecovery(traits);
    },
  );

  it("names a trim if a standing policy only hides copies, and leaves that trim to the user", async () => {
    await fillDisks(nodes, ["a cleaning"]);
    await follow("raft retention 1.7MB --cluster raft");
    await fixture.runSeconds(10);
    expect(fixture.log.firstRetainedIndex).toBeLessThan(fixture.log.firstReadableIndex);
    expect(await isAccepted(send())).toBe(false);
    await expectRecovery([]);
  });

  it("names a trim if other files have left no space for the copies of a cleaning", async () => {
    fixture = await CleaningFixture.start([], 10 * DISK_BYTES, nodes);
    indexes = [];
    await send(6);
    await fixture.write(1_250);
    await addOtherFiles(400_000);
    expect(await readAdvice()).toMatch(/raft trim/);
    await expectRecovery([]);
  });

  it.each<[string, Trait[]]>([
    ["the store", []],
    ["a state machine", ["an idle head"]],
  ])("names no command if %s holds the log, and deletions are refused", async (_, traits) => {
    await fillDisks(nodes, traits, 2 * DISK_BYTES);
    await addOtherFiles(150_000);
    const deletion = wait(fixture.client.kv.delete({ prefix: "snapshots/journal/" }));
    await expect(deletion).rejects.toMatchObject({ code: "DISK_FULL" });
    await expect(deletion).rejects.not.toThrow(/raft kv/);
    expect(await readAdvice()).not.toMatch(/raft (kv|trim|retention)/);
    expect(await readAdvice()).toContain("Trimming would not help");
  });
});

describe("the advice for a full disk", () => {
  it("names a trim if other files leave too little space for any size limit", async () => {
    await fillDisks(1, ["a busy store"]);
    await addOtherFiles(900_000);
    expect(await readAdvice()).toMatch(/raft trim/);
    await expectRecovery([]);
  });

  it("names a trim and its amount if a size limit would keep only snapshots", async () => {
    fixture = await CleaningFixture.start([], DISK_BYTES, 1);
    indexes = [];
    await wait(fixture.client.setRetention({ bytes: DISK_BYTES, ageMs: null }));
    await wait(fixture.client.kv.put("large", "x".repeat(900_000)));
    expect(await isAccepted(send(1_000))).toBe(false);
    await wait(fixture.client.kv.defragment());
    expect(await readAdvice()).toMatch(/raft trim/);
    await expectRecovery([]);
  });

  it("is not defeated by a cleaning whose copies barely fit", async () => {
    fixture = await CleaningFixture.start([], 10 * DISK_BYTES, 1);
    indexes = [];
    const { program, replica } = await startProgram(0);
    await wait(replica.propose("unsaved"));
    program.kill();
    await send(150);
    await fixture.write(150);
    await addOtherFiles(2_650_000);
    expect(await readAdvice()).toMatch(/Run its program/);
    await expectRecovery(["an idle head"]);
  });

  it("names no deletion while a cleaning is about to free the disk", async () => {
    fixture = await CleaningFixture.start([], 10 * DISK_BYTES, 1);
    indexes = [];
    await send(60);
    await fixture.write(300);
    const stalled = vi.spyOn(LogCleaner.prototype, "step").mockReturnValue();
    onTestFinished(() => stalled.mockRestore());
    await addOtherFiles(2e6);
    expect(await readAdvice()).toMatch(/again in a minute\.$/);
    stalled.mockRestore();
    await send();
  });

  it("names no deletion if a follower has no space for the file that a trim needs", async () => {
    fixture = await CleaningFixture.start([], 10 * DISK_BYTES);
    indexes = [];
    await send(300);
    await wait(fixture.client.kv.defragment());
    const { disk } = fixture.scenario.follower();
    disk.capacityBytes = disk.usedBytes();
    await send(20);
    await fixture.runSeconds(3);
    expect(await readAdvice()).toMatch(/Even a trim needs/);
  });

  it("stays the same after a stall has left many entries in a follower's memory", async () => {
    fixture = await CleaningFixture.start([], 20 * DISK_BYTES);
    indexes = [];
    const { scenario } = fixture;
    const [full, other] = [...scenario.cluster.machines.values()].filter(
      (machine) => machine !== scenario.leader(),
    );
    full!.disk.capacityBytes = 4e6;
    await send(600);
    await wait(fixture.client.kv.defragment());
    await fixture.runSeconds(3);
    const [command] = /raft retention \S+/.exec(await readAdvice())!;
    other!.kill();
    const stalled = fixture.client.send("stalled", { timeoutMs: 60_000 });
    await scenario.runUntil(
      "the backlog",
      () => scenario.replica(full!.id).log.unflushedBytes > 4e6,
    );
    other!.start();
    await wait(stalled);
    await fixture.runSeconds(3);
    expect(await readAdvice()).toContain(command);
    await follow(await readAdvice());
    // The follower writes and deletes its backlog in several rounds.
    await fixture.runSeconds(10);
    expect(await readAdvice()).toBe("");
  });

  it("ignores the old snapshots of a follower that receives no more entries", async () => {
    fixture = await CleaningFixture.start([], 6 * DISK_BYTES);
    indexes = [];
    fixture.scenario.follower().disk.capacityBytes = 4e6;
    const { replica } = await startProgram(0);
    await wait(replica.propose("unsaved"));
    await send(330);
    await fixture.runSeconds(3);
    await wait(replica.saveSnapshot());
    await wait(fixture.client.kv.defragment());
    expect(await readAdvice()).toMatch(/raft retention/);
    await expectRecovery(["an idle head"]);
  });
});

describe("the advice while the copies of a cleaning fill the disk", () => {
  /** Runs until the cleaning has written so many copies that a new one would not fit. */
  async function startTightCleaning(nodes = 1): Promise<void> {
    fixture = await CleaningFixture.start([], 10 * DISK_BYTES, nodes);
    indexes = [];
    await send(200);
    await fixture.write(300);
    const { recordBytes } = fixture.log;
    for (const { disk } of fixture.scenario.cluster.machines.values())
      disk.capacityBytes = disk.usedBytes() + 5e6;
    await fixture.scenario.runUntil(
      "the copies",
      () => fixture.log.recordBytes > recordBytes + 2e6,
    );
  }

  it("names no deletion until the space is free", async () => {
    await startTightCleaning();
    let advice = await readAdvice();
    for (let reads = 0; reads === 0 || advice !== ""; reads++) {
      expect(advice).toMatch(/The leader is deleting/);
      expect(reads).toBeLessThan(500);
      await fixture.runSeconds(0.01);
      advice = await readAdvice();
    }
    await send();
  });

  it("names no deletion for the followers either, while the leader advises waiting", async () => {
    await startTightCleaning(3);
    const paused = vi.spyOn(LogCleaner.prototype, "step").mockReturnValue();
    onTestFinished(() => paused.mockRestore());
    await fixture.runSeconds(2);
    expect(await readAdvice()).toMatch(/^nodes 1, 2 and 3 [^]*The leader is deleting/);
    expect(await readAdvice()).not.toMatch(/raft (trim|retention)/);
  });

  it("names a deletion again if the cleaning stalls", async () => {
    await startTightCleaning();
    const stalled = vi.spyOn(LogCleaner.prototype, "step").mockReturnValue();
    onTestFinished(() => stalled.mockRestore());
    expect(await readAdvice()).toMatch(/The leader is deleting/);
    await fixture.runSeconds(6);
    expect(await readAdvice()).toMatch(/raft (trim|retention)/);
  });

  it("names a deletion at once if the cleaning is abandoned", async () => {
    await startTightCleaning();
    expect(await readAdvice()).toMatch(/The leader is deleting/);
    const full = vi.spyOn(DiskQuorum.prototype, "availableBytes").mockReturnValue(0);
    onTestFinished(() => full.mockRestore());
    await fixture.runSeconds(0.5);
    full.mockRestore();
    expect(await readAdvice()).toMatch(/raft (trim|retention)/);
  });
});
