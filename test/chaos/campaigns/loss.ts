/**
 * The `loss` campaign: measures how much throughput remains when the network between the nodes
 * drops 10% and 30% of the datagrams in each direction.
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
import { median, quantile } from "../../support/quantile.ts";
import { type Figure, grouped, type Measure, trySeeds } from "../campaign.ts";

const OUTSTANDING = [64, 1_000] as const;
/** The maximum duration of one benchmark run. */
const SECONDS_MAX = 1;
/** The minimum fraction of the lossless throughput that must remain at 10% loss. */
const KEPT_AT_10 = 0.6;
const KEPT_AT_30 = { ci: 0.2, hour: 0.3 } as const;
const HOUR_ROUNDS = 12;

interface Round {
  readonly outstanding: number;
  /** The throughput without loss, in entries per second. */
  readonly clean: number;
  /** The fractions of the lossless throughput that remained at 10% and at 30% loss. */
  readonly kept: readonly [at10: number, at30: number];
  /** The numbers of leader changes at 10% and at 30% loss. */
  readonly moves: readonly [at10: number, at30: number];
}

/** The campaign that measures throughput under packet loss. */
export const measure: Measure = {
  name: "loss",
  title: "Throughput under packet loss",
  description:
    "Drops 10% and then 30% of the datagrams between the nodes, and compares the throughput with the throughput without loss just before and after. Each percentage is the median over all rounds, followed by the interquartile range.",
  unit: "rounds",
  targets: { ci: 1, hour: HOUR_ROUNDS },
  demand:
    "At 10% loss, at least 60% of the throughput remains and the leader does not change. At 30% loss, at least 30% remains (20% in CI).",
  minutes: 4,
  isEndToEnd: true,
  unavailable: () => noLanReason,
  async run(budget) {
    const rounds: Round[] = [];
    const lan = buildLan(4);
    try {
      await bootstrapLan(lan.machines.slice(0, 3));
      const tried = await trySeeds(budget, measure, 1, async () => {
        for (const outstanding of OUTSTANDING)
          rounds.push(
            await measureRound(lan.machines, outstanding, Math.min(SECONDS_MAX, budget.seconds)),
          );
        return null;
      });
      return tried.bad > 0
        ? { ...tried, text: "The measurement was aborted by an error." }
        : { ...tried, ...judge(rounds, budget.target >= HOUR_ROUNDS) };
    } finally {
      await lan.end();
    }
  },
};

async function measureRound(
  machines: readonly LanHost[],
  outstanding: number,
  seconds: number,
): Promise<Round> {
  const nodes = machines.slice(0, 3);
  const load = ["bench", "--outstanding", String(outstanding), "--seconds", String(seconds)];
  const rates: number[] = [];
  const moves: number[] = [];
  for (const percentLost of [0, 10, 0, 30, 0]) {
    for (const machine of nodes) machine.setPacketLoss(percentLost, nodes);
    const answer = await machines[3]!.mustRun([...load, "--yes", "--json"], { timeoutMs: 60_000 });
    const told = JSON.parse(answer) as { entriesPerSecond: number; leaderChanges: number };
    rates.push(told.entriesPerSecond);
    moves.push(told.leaderChanges);
  }
  const kept = (at: number) => rates[at]! / ((rates[at - 1]! + rates[at + 1]!) / 2);
  return {
    outstanding,
    clean: median([0, 2, 4].map((at) => rates[at]!)),
    kept: [kept(1), kept(3)],
    moves: [moves[1]!, moves[3]!],
  };
}

function judge(
  rounds: readonly Round[],
  isHour: boolean,
): Pick<Figure, "text" | "fallsShort" | "failures"> {
  const failures: string[] = [];
  const least = [KEPT_AT_10, isHour ? KEPT_AT_30.hour : KEPT_AT_30.ci];
  const texts = OUTSTANDING.map((outstanding) => {
    const own = rounds.filter((round) => round.outstanding === outstanding);
    const spreads = [10, 30].map((lost, at) => {
      const all = own.map(({ kept }) => kept[at]!);
      const [low, middle, high] = [0.25, 0.5, 0.75].map((part) => quantile(all, part));
      if (middle! < least[at]!)
        failures.push(
          `with ${outstanding} entries in flight, only ${percent(middle!)} of the throughput remained at ${lost}% loss`,
        );
      return `${percent(middle!)} (${percent(low!)} to ${percent(high!)}) at ${lost}% loss`;
    });
    const clean = grouped(Math.round(median(own.map((round) => round.clean))));
    return `With ${grouped(outstanding)} entries in flight, the cluster reached ${clean} entries/s without loss, and kept ${spreads.join(" and ")}.`;
  });
  const [at10, at30] = [0, 1].map((at) => rounds.reduce((sum, { moves }) => sum + moves[at]!, 0));
  if (at10! > 0) failures.push(`${at10} leader changes at 10% loss`);
  texts.push(`The leader changed ${at10} times at 10% loss and ${at30} times at 30% loss.`);
  return { text: texts.join(" "), fallsShort: failures.length > 0, failures };
}

function percent(part: number): string {
  return `${Math.round(part * 100)}%`;
}
