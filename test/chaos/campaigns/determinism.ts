/**
 * The `determinism` campaign: checks that a seed produces the same simulation, event for event,
 * twice on Bun and once on Node.js. A reported seed is then enough to reproduce a failure.
 */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import type { Budget, CampaignResult, Campaign } from "../campaign.ts";

const SCRIPT = fileURLToPath(new URL("../fingerprints.ts", import.meta.url));
/**
 * The maximum number of seeds in a batch. The first batch has one seed, and the time limit is
 * checked only between batches.
 */
const MAX_BATCH_SEEDS = 20;
/** The maximum duration of a batch, as estimated from the speed of the previous batch. */
const MAX_BATCH_MS = 10_000;

/** The campaign that compares repeated simulations of the same seed. */
export const determinismCampaign: Campaign = {
  name: "determinism",
  title: "Determinism of the simulator",
  description:
    "Runs each seed twice on Bun and once on Node.js, and compares a hash of all events. This shows that a failure in the simulator can be reproduced from its seed.",
  unit: "seeds",
  targets: { ci: 2, hour: 10_000 },
  requirement: "All three runs of a seed have the same hash.",
  minutes: 1,
  run,
};

async function run({ target, seconds, seed, progress }: Budget): Promise<CampaignResult> {
  const deadlineMs = performance.now() + seconds * 1_000;
  const failures: string[] = [];
  let [completed, batchSize] = [0, 1];
  while (completed < target && (completed === 0 || performance.now() < deadlineMs)) {
    const startedMs = performance.now();
    const [from, count] = [seed + completed, Math.min(batchSize, target - completed)];
    const linesOf = async (command: string): Promise<readonly string[]> => {
      const args = [SCRIPT, String(from), String(from + count - 1)];
      return (await promisify(execFile)(command, args)).stdout.split("\n");
    };
    const [onBun, onNode] = await Promise.all([linesOf(process.execPath), linesOf("node")]);
    const onBunAgain = await linesOf(process.execPath);
    for (let offset = 0; offset < count; offset++) {
      if (
        onBun[offset] !== "" &&
        onBun[offset] === onNode[offset] &&
        onBun[offset] === onBunAgain[offset]
      )
        continue;
      failures.push(
        `seed ${from + offset}: "${onBun[offset]}" and "${onBunAgain[offset]}" on Bun, "${onNode[offset]}" on Node ` +
          `(npx bun test/chaos/fingerprints.ts ${from + offset} ${from + offset})`,
      );
    }
    completed += count;
    progress(() => `${completed} seeds, ${failures.length} with different hashes`);
    const msPerSeed = (performance.now() - startedMs) / count;
    const availableMs = Math.min(MAX_BATCH_MS, deadlineMs - performance.now());
    batchSize = Math.max(1, Math.min(MAX_BATCH_SEEDS, Math.floor(availableMs / msPerSeed)));
  }
  const failed = failures.length;
  return {
    completed,
    failed,
    summary: `${failed} of ${completed} seeds gave different hashes.`,
    failures,
  };
}
