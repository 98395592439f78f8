/** Measure: how much throughput is left when the network between the nodes loses 10 and 30 of 100
 *  datagrams in each direction.
 *
 *  Three nodes and a client, each in a network namespace of its own, where the kernel drops what
 *  comes from other nodes; the client's own way is clean, for what is measured is replication. What
 *  is left is compared with what there was without loss just before and just after, as disks and
 *  processors change their pace; the median of these ratios is the figure, and the middle half of
 *  them stands beside it. */
import { buildLan, bootstrapLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { median, quantile } from "../support/quantile.ts";
import { type Figure, grouped, type Measure, trySeeds } from "./measure.ts";

const OUTSTANDING = [64, 1_000] as const;
/** Of one load at most. */
const SECONDS_MAX = 1;
/** What is kept, in parts of the throughput without loss. */
const KEPT_AT_10 = 0.6;
const KEPT_AT_30 = { ci: 0.2, hour: 0.3 } as const;
const HOUR_ROUNDS = 12;

interface Round {
  readonly outstanding: number;
  /** Entries a second without loss. */
  readonly clean: number;
  /** At 10% and at 30%: what is kept of it, as a part, and how often another node led. */
  readonly kept: readonly [at10: number, at30: number];
  readonly moves: readonly [at10: number, at30: number];
}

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
