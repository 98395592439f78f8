/**
 * The `pause` campaign: pauses the leader with SIGSTOP for up to 20 election timeouts. When the
 * node resumes, it still believes that it is the leader. No read may be stale, and nothing may be
 * acknowledged twice.
 *
 * The deposed leader could give wrong responses only briefly, until it learns of the new leader or
 * steps down for lack of a quorum. Three measures make the campaign hit that window:
 *
 * - Readers address every node directly, all the time.
 * - In half of the trials, the node resumes as soon as the new leader has acknowledged an entry.
 * - In half of the trials, the node's receive buffer is filled with garbage. The node then misses
 *   the election, and the first valid datagrams that it receives come from readers.
 */
import { createSocket } from "node:dgram";
import type { Address } from "../../../src/index.ts";
import { MAX_ADAPTED_TIMEOUT_MS } from "../../../src/raft/adaptive-timeout.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { defineClusterCampaign } from "../cluster-campaign.ts";
import { formatNumber } from "../campaign.ts";
import { nowNs } from "../recorder.ts";
import {
  RECOVERY_TIMEOUT_MS,
  waitForProgress,
  MAX_FAST_ELECTION_TIMEOUT_MS,
  runInLoops,
} from "../round.ts";

const MIN_PAUSE_ELECTION_TIMEOUTS = 2;
const MAX_PAUSE_ELECTION_TIMEOUTS = 20;
const BURST_SIZE = 8;
/**
 * The number of readers that address each node directly. They send new reads frequently, because a
 * response is provably stale only if the read began after the new leader acknowledged an entry.
 */
const READERS_PER_NODE = 3;
const READER_TIMEOUT_MS = 30;
const READER_DELAY_MS = 10;
/**
 * The garbage that fills a paused node's receive buffer, as pairs of datagram count and datagram
 * size. The total exceeds the largest receive buffer that a node requests.
 */
const GARBAGE = [
  [400, 60_000],
  [1_000, 1_000],
  [1_000, 40],
] as const;
/** The longest wait for a new leader. It exceeds the longest adapted election timeout. */
const MAX_FAILOVER_MS = 2 * MAX_ADAPTED_TIMEOUT_MS;
/** The timeout of requests to the paused leader. It must be longer than the longest pause. */
const REQUEST_TIMEOUT_MS = MAX_FAILOVER_MS + 2_000;

/** The campaign that checks reads and appends on a leader that was paused. */
export const pauseCampaign = defineClusterCampaign({
  name: "pause",
  title: "Paused leader",
  description:
    "Pauses the leader with SIGSTOP for up to 20 election timeouts. When it resumes, it still believes that it is the leader, and clients immediately send it reads and appends.",
  unit: "pauses",
  targets: { ci: 20, hour: 500 },
  requirement: "No read returns stale data, and no entry or index is acknowledged twice.",
  minutes: 1.5,
  skipReason: () => (process.platform === "win32" ? "needs SIGSTOP" : null),
  // With more concurrent rounds, elections time out and fewer pauses are completed.
  maxConcurrentRounds: 3,
  unitsPerWorker: 4,
  // Each pause lengthens the election timeout, so later pauses of one cluster would take seconds.
  unitsPerRound: 3,
  load: { clients: 2, sendersPerClient: 3, readersPerClient: 1, maxDelayMs: 10 },
  /**
   * Creates the counters for pauses during which a new leader acknowledged an entry, and for
   * operations sent to the old leader while it was paused or just after it resumed.
   */
  createStats: () => ({ withNewLeader: 0, sentToOldLeader: 0 }),
  summarize: ({ failedChecks, completed, operations }, { withNewLeader, sentToOldLeader }) =>
    `${failedChecks} violations in ${completed} pauses. A new leader acknowledged entries during ` +
    `${formatNumber(withNewLeader)} of the pauses. Of ${operations} operations, ${formatNumber(sentToOldLeader)} ` +
    "were sent to the paused leader.",
  async prepareFaults({ nodes, recorder, random, defer }, stats) {
    const client = await nodes.client();
    /**
     * Creates a step that reads the last known entry from one node, even if that node is paused.
     */
    const reader = (node: number) => async (): Promise<void> => {
      const from = Math.max(1, recorder.highestIndex);
      await recorder.read(client, "reader", { from, node, timeoutMs: READER_TIMEOUT_MS });
      await sleep(READER_DELAY_MS);
    };
    const readerTargets = nodes.ids.flatMap((id) => Array<number>(READERS_PER_NODE).fill(id));
    runInLoops(defer, readerTargets.map(reader));

    let sent = 0;
    const send = () =>
      recorder.send(client, "burst", [`burst ${sent++}`], { timeoutMs: REQUEST_TIMEOUT_MS });
    const read = (node: number, from: number) =>
      recorder.read(client, "burst", { from, node, timeoutMs: REQUEST_TIMEOUT_MS });
    const burst = <T>(operation: (position: number) => Promise<T>) =>
      Array.from({ length: BURST_SIZE }, (_, position) => operation(position));

    return async () => {
      const { id, term } = await nodes.leader();
      // Make the client aware of this leader, so that its next requests queue up at the paused
      // node.
      await read(id, recorder.highestIndex + 1);
      await send();
      const knownLeader = await client.leader({ wait: true, timeoutMs: RECOVERY_TIMEOUT_MS });
      await nodes.node(id).pause();
      const pausedNs = nowNs();
      if (random() < 0.5 && knownLeader.id === id && knownLeader.address !== null)
        await fillReceiveBuffer(knownLeader.address);
      const timeouts =
        MIN_PAUSE_ELECTION_TIMEOUTS *
        (MAX_PAUSE_ELECTION_TIMEOUTS / MIN_PAUSE_ELECTION_TIMEOUTS) ** random();
      const pauseMs = timeouts * MAX_FAST_ELECTION_TIMEOUT_MS;
      const newLeaderAck = recorder.nextSend(
        (operation) => (operation.term ?? 0) > term,
        MAX_FAILOVER_MS,
      );
      // These appends go to the paused leader, and stay in flight until some node responds.
      const operations: Promise<unknown>[] = burst(send);
      // In half of the trials, resume early. After a longer pause, the old leader steps down by
      // itself because it has had no contact with a quorum.
      await (random() < 0.5 ? newLeaderAck : Promise.all([newLeaderAck, sleep(pauseMs)]));
      nodes.node(id).resume();
      // Send linearizable reads to the old leader, for acknowledged entries and for the next index.
      const next = recorder.highestIndex + 1;
      operations.push(
        ...burst((position) => read(id, Math.max(1, next - position))),
        ...burst(send),
      );
      if ((await newLeaderAck) !== null) stats.withNewLeader++;
      stats.sentToOldLeader += (await Promise.all(operations)).length;
      await waitForProgress({ recorder }, pausedNs, "a pause");
      return 1;
    };
  },
});

/**
 * Fills the receive buffer of the socket at the given address, so that later datagrams are dropped.
 */
async function fillReceiveBuffer({ host, port }: Address): Promise<void> {
  const socket = createSocket("udp4");
  for (const [datagrams, bytes] of GARBAGE) {
    const garbage = Buffer.alloc(bytes);
    for (let position = 0; position < datagrams; position++)
      await new Promise<void>((resolve) => socket.send(garbage, port, host, () => resolve()));
  }
  await new Promise<void>((resolve) => void socket.close(() => resolve()));
}
