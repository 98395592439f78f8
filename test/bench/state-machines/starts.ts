/** Measures how long it takes to write a large snapshot, and to start a new replica from it. */
import { encodeValue } from "../../../src/client/state-machine/plain-data.ts";
import { SNAPSHOT_LIMITS } from "../../../src/protocol/snapshots.ts";
import { payloadBytes } from "../../../src/protocol/record.ts";
import { PREFIX_BYTES } from "../../../src/protocol/state-machines.ts";
import { processUse } from "../process-use.ts";
import { measurement, type RunResult, type ScenarioContext } from "../scenario.ts";
import { ReplicaProcess } from "./replica-process.ts";
import {
  checkAgreement,
  createPuts,
  ITEM_OVERHEAD_BYTES,
  proposeMany,
  type Put,
  STORE,
  summarize,
} from "./store.ts";

/** The parameters of the measurement. */
export const START_SETTINGS = {
  stateBytes: 50e6,
  /** The length of a value. An encoded command then has 100 bytes. */
  valueBytes: 75,
  /** The size of the commands that make the history long. */
  historyBytes: 1e9,
  /** The length of each value in those commands. They are large so that the log grows quickly. */
  historyValueBytes: 16_000,
  /** How far the log grows toward the size at which the next snapshot is due. */
  fractionOfThreshold: 0.98,
} as const;

const NAME = "starts";
/** The aim for the start of a replica. */
const MAX_START_MS = 3_000;
/** The value of `--seconds` below which all sizes shrink in proportion, for a quick trial. */
const FULL_SIZE_SECONDS = 2;
/** The size of the commands in flight while the log is being filled. */
const FILL_OUTSTANDING_BYTES = 500_000;

/** Starts a cluster, fills a store, and starts new replicas of it at three points in its life. */
export async function measureStarts(context: ScenarioContext): Promise<RunResult> {
  const { stateBytes, valueBytes, historyBytes, historyValueBytes } = START_SETTINGS;
  const scale = Math.min(1, context.seconds / FULL_SIZE_SECONDS);
  const cluster = await context.startCluster();
  const client = await cluster.client();
  // A user entry turns the default retention off, so the nodes really hold the whole history.
  await client.send("retain the history");
  const writer = await client.replicate(NAME, STORE);
  const status = async () => (await client.stateMachines())[0]!;
  let proposed = 0;
  const fill = async (nextPut: () => Put, count: number): Promise<void> => {
    const outstanding = Math.ceil(FILL_OUTSTANDING_BYTES / logBytesOf(nextPut()));
    await proposeMany(writer, nextPut, Math.ceil(count), outstanding);
    proposed += Math.ceil(count);
  };
  const measureStart = async (workload: string) => {
    const startedMs = performance.now();
    const replica = await ReplicaProcess.start(context, cluster, NAME);
    const startMs = performance.now() - startedMs;
    const { rssPeakBytes } = processUse(replica.pid);
    checkAgreement([await writer.read(summarize), await replica.summarize()], proposed);
    await replica.kill();
    return [
      measurement(workload, startMs, "ms", { atMost: MAX_START_MS }),
      measurement(`${workload}: whole log`, cluster.diskBytesOf(1) / 1e6, "MB"),
      measurement(`${workload}: retained log`, (await status()).retainedBytes / 1e6, "MB"),
      measurement(`${workload}: peak memory`, rssPeakBytes / 1e6, "MB"),
    ].map((item) => ({ ...item, workload }));
  };

  const keys = Math.ceil((scale * stateBytes) / (valueBytes + ITEM_OVERHEAD_BYTES));
  const nextPut = createPuts(keys, valueBytes);
  await fill(nextPut, keys);
  // Write one snapshot first, so that the measured one does not wait for an automatic one.
  await writer.snapshot();
  const startedMs = performance.now();
  await writer.snapshot();
  const snapshotMs = performance.now() - startedMs;
  const snapshotBytes = (await status()).snapshot?.bytes ?? NaN;
  const afterShortHistory = await measureStart("start, short history");

  await fill(createPuts(1, historyValueBytes), (scale * historyBytes) / historyValueBytes);
  await writer.snapshot();
  const afterLongHistory = await measureStart("start, long history");

  const thresholdBytes = SNAPSHOT_LIMITS.growthFactor * snapshotBytes;
  await fill(
    nextPut,
    (START_SETTINGS.fractionOfThreshold * thresholdBytes) / logBytesOf(nextPut()),
  );
  const beforeSnapshot = await measureStart("start, snapshot almost due");

  const snapshot = [
    measurement("snapshot", snapshotMs, "ms"),
    measurement("snapshot: size", snapshotBytes / 1e6, "MB"),
  ].map((item) => ({ ...item, workload: "snapshot" }));
  return {
    measurements: [...snapshot, ...afterShortHistory, ...afterLongHistory, ...beforeSnapshot],
    verified: proposed,
  };
}

/** Returns the space that a command takes in the log, without its share of a record header. */
function logBytesOf(put: Put): number {
  return payloadBytes(PREFIX_BYTES + encodeValue("command", put).length);
}
