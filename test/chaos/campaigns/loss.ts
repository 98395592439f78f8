/**
 * The `loss` campaign: checks that the leader does not change when the network between the nodes
 * drops 10% of the datagrams in each direction, and measures how much throughput remains at 30%.
 *
 * Three nodes and a client each run in their own network namespace. The client's link is lossless,
 * because the campaign measures replication. Each measurement is compared with the lossless
 * throughput just before and after it, because the speed of disks and CPUs varies. The result is
 * the median of these ratios, with the interquartile range.
 */
import {
  buildLan,
  bootstrapLan,
  type LanHost,
  noLanReason,
} from "../../support/e2e/lan-fixture.ts";
import { checkInstalled } from "../../support/programs.ts";
import { median, quantile } from "../../support/quantile.ts";
import { type CampaignResult, formatNumber, type Campaign, runTrials } from "../campaign.ts";
import { offloadEnvironment } from "../round.ts";

const IN_FLIGHT_COUNTS = [64, 1_000] as const;
/** The maximum duration of one benchmark run. */
const MAX_BENCH_SECONDS = 1;
/** The minimum fraction of the lossless throughput that must remain at 30% loss. */
const MIN_RATIO_AT_30 = { ci: 0.2, hour: 0.3 } as const;
const HOUR_ROUNDS = 12;

interface Measurement {
  readonly inFlight: number;
  /** The throughput without loss, in entries per second. */
  readonly losslessRate: number;
  /** The fraction of the lossless throughput that remained at 30% loss. */
  readonly throughputRatio: number;
  /** The numbers of leader changes at 10% and at 30% loss. */
  readonly leaderChanges: readonly [at10: number, at30: number];
}

/** The campaign that measures throughput under packet loss. */
export const lossCampaign: Campaign = {
  name: "loss",
  title: "Throughput under packet loss",
  description:
    "Drops 10% and then 30% of the datagrams between the nodes under load, and counts the leader changes. It compares the throughput at 30% loss with that without loss just before and after. Each percentage is the median over all rounds, followed by the interquartile range.",
  unit: "rounds",
  targets: { ci: 1, hour: HOUR_ROUNDS },
  requirement:
    "At 10% loss, the leader does not change. At 30% loss, at least 30% of the throughput remains (20% in CI).",
  minutes: 2,
  isEndToEnd: true,
  skipReason: () => noLanReason ?? checkInstalled("ethtool", "ethtool"),
  async run(budget) {
    const rounds: Measurement[] = [];
    const lan = buildLan(4);
    try {
      for (const machine of lan.machines) {
        // Let the interface split each batch, so that the packet filter drops single datagrams.
        machine.setOffload(false);
        Object.assign(machine.env, offloadEnvironment(0));
      }
      await bootstrapLan(lan.machines.slice(0, 3), "--insecure");
      const trials = await runTrials(budget, lossCampaign, 1, async () => {
        for (const inFlight of IN_FLIGHT_COUNTS)
          rounds.push(
            await measureRound(lan.machines, inFlight, Math.min(MAX_BENCH_SECONDS, budget.seconds)),
          );
        return null;
      });
      return trials.failed > 0
        ? { ...trials, summary: "The measurement was aborted by an error." }
        : { ...trials, ...evaluate(rounds, budget.target >= HOUR_ROUNDS) };
    } finally {
      await lan.end();
    }
  },
};

async function measureRound(
  machines: readonly LanHost[],
  inFlight: number,
  seconds: number,
): Promise<Measurement> {
  const nodes = machines.slice(0, 3);
  const load = ["bench", "--outstanding", String(inFlight), "--seconds", String(seconds)];
  const rates: number[] = [];
  const leaderChanges: number[] = [];
  for (const percentLost of [10, 0, 30, 0]) {
    for (const machine of nodes) machine.setPacketLoss(percentLost, nodes);
    const output = await machines[3]!.mustRun([...load, "--yes", "--json"], { timeoutMs: 60_000 });
    const report = JSON.parse(output) as { entriesPerSecond: number; leaderChanges: number };
    rates.push(report.entriesPerSecond);
    leaderChanges.push(report.leaderChanges);
  }
  const losslessRate = (rates[1]! + rates[3]!) / 2;
  return {
    inFlight,
    losslessRate,
    throughputRatio: rates[2]! / losslessRate,
    leaderChanges: [leaderChanges[0]!, leaderChanges[2]!],
  };
}

function evaluate(
  rounds: readonly Measurement[],
  isHour: boolean,
): Pick<CampaignResult, "summary" | "isTooSlow" | "failures"> {
  const failures: string[] = [];
  const minRatio = isHour ? MIN_RATIO_AT_30.hour : MIN_RATIO_AT_30.ci;
  const texts = IN_FLIGHT_COUNTS.map((inFlight) => {
    const matching = rounds.filter((round) => round.inFlight === inFlight);
    const ratios = matching.map(({ throughputRatio }) => throughputRatio);
    const [low, middle, high] = [0.25, 0.5, 0.75].map((fraction) => quantile(ratios, fraction));
    if (middle! < minRatio)
      failures.push(
        `with ${inFlight} entries in flight, only ${formatPercent(middle!)} of the throughput remained at 30% loss`,
      );
    const spread = `${formatPercent(middle!)} (${formatPercent(low!)} to ${formatPercent(high!)})`;
    const losslessRate = formatNumber(
      Math.round(median(matching.map((round) => round.losslessRate))),
    );
    return `With ${formatNumber(inFlight)} entries in flight, the cluster reached ${losslessRate} entries/s without loss, and kept ${spread} at 30% loss.`;
  });
  const [at10, at30] = [0, 1].map((position) =>
    rounds.reduce((sum, { leaderChanges }) => sum + leaderChanges[position]!, 0),
  );
  if (at10! > 0) failures.push(`${at10} leader changes at 10% loss`);
  texts.push(`The leader changed ${at10} times at 10% loss and ${at30} times at 30% loss.`);
  return { summary: texts.join(" "), isTooSlow: failures.length > 0, failures };
}

function formatPercent(fraction: number): string {
  return `${Math.round(fraction * 100)}%`;
}
