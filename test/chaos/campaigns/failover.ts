/**
 * The `failover` campaign: measures how long a cluster is unavailable after its leader is killed.
 *
 * Three nodes run with default settings on one machine, and one client keeps 1 to 8 entries in
 * flight. The measurement starts just before SIGKILL is sent. It ends when the client receives the
 * acknowledgment of an entry from a later term, so late acknowledgments from the old leader do not
 * count. The killed node is restarted only then, and must be ready before the next kill.
 */
import { sleep } from "../../support/e2e/wait.ts";
import { quantile } from "../../support/quantile.ts";
import { defineClusterCampaign } from "../cluster-campaign.ts";
import { nowNs } from "../recorder.ts";
import { RECOVERY_TIMEOUT_MS, runInLoops } from "../round.ts";

const MAX_IN_FLIGHT = 8;
/** The delay before a kill. Its random part keeps kills from being synchronized with heartbeats. */
const MIN_KILL_DELAY_MS = 50;
const KILL_DELAY_JITTER_MS = 100;
const SEND_TIMEOUT_MS = 30_000;
const HOUR_KILLS = 1_000;
const TARGET_P50_MS = { ci: 600, hour: 400 } as const;
const TARGET_P99_MS = 1_500;
const REQUIREMENT =
  "The median is below 400 ms and the 99th percentile is below 1.5 s. In CI, the median is below 600 ms.";

/** Returns the median, the 99th percentile and the maximum, rounded to whole milliseconds. */
function percentilesOf(latenciesMs: readonly number[]): [number, number, number] {
  const percentile = (fraction: number) => Math.round(quantile(latenciesMs, fraction));
  return [percentile(0.5), percentile(0.99), percentile(1)];
}

/** The campaign that measures failover time. */
export const failoverCampaign = defineClusterCampaign({
  name: "failover",
  title: "Failover time",
  description:
    "Kills the leader of a three-node cluster with default settings, and measures the time until a client receives the first acknowledgment of an entry that the new leader appended.",
  unit: "kills",
  targets: { ci: 30, hour: HOUR_KILLS },
  requirement: REQUIREMENT,
  minutes: 1,
  maxConcurrentRounds: 1,
  unitsPerWorker: 1,
  unitsPerRound: 100,
  flags: [],
  load: { clients: 0, sendersPerClient: 0, readersPerClient: 0, maxDelayMs: 0 },
  /**
   * Creates the list of failover times, each from a kill to the first acknowledgment in a later
   * term.
   */
  createStats: (): number[] => [],
  summarize({ completed }, latenciesMs) {
    const [p50, p99, max] = percentilesOf(latenciesMs);
    return `Over ${completed} kills, the median was ${p50} ms, the 99th percentile ${p99} ms and the maximum ${max} ms.`;
  },
  missedTargets(latenciesMs, { target }) {
    const [p50, p99] = percentilesOf(latenciesMs);
    const isHour = target >= HOUR_KILLS;
    const isFast =
      p50 < (isHour ? TARGET_P50_MS.hour : TARGET_P50_MS.ci) && (!isHour || p99 < TARGET_P99_MS);
    return isFast ? [] : [`failover is too slow: median ${p50} ms, 99th percentile ${p99} ms`];
  },
  async prepareFaults({ nodes, recorder, random, defer }, latenciesMs) {
    const client = await nodes.client();
    let activeSenders = 1;
    /**
     * Creates the step of one sender. A sender is idle if its number is not below the current
     * number of entries to keep in flight.
     */
    const worker = (sender: number) => (sequence: number) => {
      if (sender >= activeSenders) return sleep(10);
      const entry = `${sender}.${sequence}`.padEnd(20 + Math.floor(random() * 100), "x");
      return recorder.send(client, "loop", [entry], { timeoutMs: SEND_TIMEOUT_MS });
    };
    const workers = Array.from({ length: MAX_IN_FLIGHT }, (_, sender) => worker(sender));
    runInLoops(defer, workers);
    await recorder.nextSend(() => true, RECOVERY_TIMEOUT_MS);
    return async () => {
      activeSenders = 1 + Math.floor(random() * MAX_IN_FLIGHT);
      await sleep(MIN_KILL_DELAY_MS + random() * KILL_DELAY_JITTER_MS);
      const leader = await nodes.leader();
      const next = recorder.nextSend(({ term }) => (term ?? 0) > leader.term, RECOVERY_TIMEOUT_MS);
      const killedNs = nowNs();
      await nodes.node(leader.id).kill();
      const sent = await next;
      if (sent === null) throw new Error("no entry was acknowledged after the leader was killed");
      latenciesMs.push(((sent.returnNs ?? Infinity) - killedNs) / 1e6);
      await nodes.restart(leader.id).ready();
      return 1;
    };
  },
});
