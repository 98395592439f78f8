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
import { campaign } from "../cluster-campaign.ts";
import { nowNs } from "../recorder.ts";
import { GOES_ON_MS_MAX, repeat } from "../round.ts";

const OUTSTANDING_MAX = 8;
/** The delay before a kill. Its random part keeps kills from being synchronized with heartbeats. */
const QUIET_MS_MIN = 50;
const QUIET_MS_SPREAD = 100;
const SEND_TIMEOUT_MS = 30_000;
const HOUR_KILLS = 1_000;
const P50_MS = { ci: 600, hour: 400 } as const;
const P99_MS = 1_500;
const DEMAND =
  "The median is below 400 ms and the 99th percentile is below 1.5 s. In CI, the median is below 600 ms.";

const parts = (latenciesMs: readonly number[]) =>
  [0.5, 0.99, 1].map((part) => Math.round(quantile(latenciesMs, part))) as [number, number, number];
/** The campaign that measures failover time. */

export const measure = campaign({
  name: "failover",
  title: "Failover time",
  description:
    "Kills the leader of a three-node cluster with default settings, and measures the time until a client receives the first acknowledgment of an entry that the new leader appended.",
  unit: "kills",
  targets: { ci: 30, hour: HOUR_KILLS },
  demand: DEMAND,
  minutes: 3.5,
  lanes: [1, 1],
  perRound: 100,
  flags: [],
  load: { clients: 0, sendersPerClient: 0, readersPerClient: 0, restMsMax: 0 },
  /**
   * Creates the list of failover times, each from a kill to the first acknowledgment in a later
   * term.
   */
  tally: (): number[] => [],
  text({ done }, latenciesMs) {
    const [p50, p99, most] = parts(latenciesMs);
    return `Over ${done} kills, the median was ${p50} ms, the 99th percentile ${p99} ms and the maximum ${most} ms.`;
  },
  missed(latenciesMs, { target }) {
    const [p50, p99] = parts(latenciesMs);
    const isHour = target >= HOUR_KILLS;
    const isFast = p50 < (isHour ? P50_MS.hour : P50_MS.ci) && (!isHour || p99 < P99_MS);
    return isFast ? [] : [`failover is too slow: median ${p50} ms, 99th percentile ${p99} ms`];
  },
  async trouble({ nodes, recorder, random, defer }, latenciesMs) {
    const client = await nodes.client();
    let outstanding = 1;
    /**
     * Creates the step of one sender. A sender is idle if its number is not below the current
     * number of entries to keep in flight.
     */
    const worker = (at: number) => (number: number) => {
      if (at >= outstanding) return sleep(10);
      const entry = `${at}.${number}`.padEnd(20 + Math.floor(random() * 100), "x");
      return recorder.send(client, "loop", [entry], { timeoutMs: SEND_TIMEOUT_MS });
    };
    const workers = Array.from({ length: OUTSTANDING_MAX }, (_, at) => worker(at));
    repeat(defer, workers);
    await recorder.nextSend(() => true, GOES_ON_MS_MAX);
    return async () => {
      outstanding = 1 + Math.floor(random() * OUTSTANDING_MAX);
      await sleep(QUIET_MS_MIN + random() * QUIET_MS_SPREAD);
      const leader = await nodes.leader();
      const next = recorder.nextSend(({ term }) => (term ?? 0) > leader.term, GOES_ON_MS_MAX);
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
