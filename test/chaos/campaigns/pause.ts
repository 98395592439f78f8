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
import { sleep } from "../../support/e2e/wait.ts";
import { campaign } from "../cluster-campaign.ts";
import { grouped } from "../campaign.ts";
import { nowNs } from "../recorder.ts";
import { GOES_ON_MS_MAX, mustGoOn, QUICK_ELECTION_MAX_MS, repeat } from "../round.ts";

const TIMEOUTS_MIN = 2;
const TIMEOUTS_MAX = 20;
const BURST = 8;
/**
 * The number of readers that address each node directly. They send new reads frequently, because a
 * response is provably stale only if the read began after the new leader acknowledged an entry.
 */
const ASKERS_PER_NODE = 3;
const ASKER_PATIENCE_MS = 30;
const ASKER_REST_MS = 10;
/**
 * The garbage that fills a paused node's receive buffer, as pairs of datagram count and datagram
 * size. The total exceeds the largest receive buffer that a node requests.
 */
const GARBAGE = [
  [400, 60_000],
  [1_000, 1_000],
  [1_000, 40],
] as const;
/** The timeout of requests to the paused leader. It must be longer than the longest pause. */
const PATIENCE_MS = QUICK_ELECTION_MAX_MS * TIMEOUTS_MAX + 2_000;

/** The campaign that checks reads and appends on a leader that was paused. */
export const measure = campaign({
  name: "pause",
  title: "Paused leader",
  description:
    "Pauses the leader with SIGSTOP for up to 20 election timeouts. When it resumes, it still believes that it is the leader, and clients immediately send it reads and appends.",
  unit: "pauses",
  targets: { ci: 20, hour: 500 },
  demand: "No read returns stale data, and no entry or index is acknowledged twice.",
  minutes: 5,
  unavailable: () => (process.platform === "win32" ? "needs SIGSTOP" : null),
  // With more concurrent rounds, elections time out and fewer pauses are completed.
  lanes: [3, 4],
  perRound: 25,
  load: { clients: 2, sendersPerClient: 3, readersPerClient: 1, restMsMax: 10 },
  /**
   * Creates the counters for pauses during which a new leader acknowledged an entry, and for
   * operations sent to the old leader while it was paused or just after it resumed.
   */
  tally: () => ({ overtaken: 0, before: 0 }),
  text: ({ broken, done, operations }, { overtaken, before }) =>
    `${broken} violations in ${done} pauses. A new leader acknowledged entries during ` +
    `${grouped(overtaken)} of the pauses. Of ${operations} operations, ${grouped(before)} ` +
    "were sent to the paused leader.",
  async trouble({ nodes, recorder, random, defer }, tally) {
    const client = await nodes.client();
    /**
     * Creates a step that reads the last known entry from one node, even if that node is paused.
     */
    const asker = (node: number) => async (): Promise<void> => {
      const from = Math.max(1, recorder.highestIndex);
      await recorder.read(client, "asker", { from, node, timeoutMs: ASKER_PATIENCE_MS });
      await sleep(ASKER_REST_MS);
    };
    const askers = nodes.ids.flatMap((id) => Array<number>(ASKERS_PER_NODE).fill(id));
    repeat(defer, askers.map(asker));

    let sent = 0;
    const send = () =>
      recorder.send(client, "door", [`door ${sent++}`], { timeoutMs: PATIENCE_MS });
    const read = (node: number, from: number) =>
      recorder.read(client, "door", { from, node, timeoutMs: PATIENCE_MS });
    const burst = <T>(one: (at: number) => Promise<T>) =>
      Array.from({ length: BURST }, (_, at) => one(at));

    return async () => {
      const { id, term } = await nodes.leader();
      // Make the client aware of this leader, so that its next requests queue up at the paused
      // node.
      await read(id, recorder.highestIndex + 1);
      await send();
      const believed = await client.leader({ wait: true, timeoutMs: GOES_ON_MS_MAX });
      await nodes.node(id).pause();
      const pausedNs = nowNs();
      if (random() < 0.5 && believed.id === id && believed.address !== null)
        await fillEars(believed.address);
      const timeouts = TIMEOUTS_MIN * (TIMEOUTS_MAX / TIMEOUTS_MIN) ** random();
      const pauseMs = timeouts * QUICK_ELECTION_MAX_MS;
      const overtaken = recorder.nextSend((one) => (one.term ?? 0) > term, pauseMs);
      // These appends go to the paused leader, and stay in flight until some node responds.
      const operations: Promise<unknown>[] = burst(send);
      // In half of the trials, resume early. After a longer pause, the old leader steps down by
      // itself because it has had no contact with a quorum.
      await (random() < 0.5 ? overtaken : sleep(pauseMs));
      nodes.node(id).resume();
      // Send linearizable reads to the old leader, for acknowledged entries and for the next index.
      const next = recorder.highestIndex + 1;
      operations.push(...burst((at) => read(id, Math.max(1, next - at))), ...burst(send));
      if ((await overtaken) !== null) tally.overtaken++;
      tally.before += (await Promise.all(operations)).length;
      await mustGoOn({ recorder }, pausedNs, "a pause");
      return 1;
    };
  },
});

/**
 * Fills the receive buffer of the socket at the given address, so that later datagrams are dropped.
 */
async function fillEars({ host, port }: Address): Promise<void> {
  const socket = createSocket("udp4");
  for (const [datagrams, bytes] of GARBAGE) {
    const garbage = Buffer.alloc(bytes);
    for (let at = 0; at < datagrams; at++)
      await new Promise<void>((resolve) => socket.send(garbage, port, host, () => resolve()));
  }
  await new Promise<void>((resolve) => void socket.close(() => resolve()));
}
