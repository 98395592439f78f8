/** Measure: the leader is stopped (SIGSTOP) for up to 20 election timeouts. It does not notice, and
 *  believes that it leads when it goes on: whoever asks it then is answered by somebody who was
 *  deposed long ago. No read may be stale, nothing may be acknowledged twice.
 *
 *  It answers so for a moment only, and only those who ask that very node: readers ask each node by
 *  name all the time. It hears of its successor, or steps down because it hears nobody. Every other
 *  time it therefore goes on as soon as its successor has acknowledged something; and every other
 *  time its receive buffer is filled with garbage as soon as it sleeps: then the elections pass it
 *  by, and the first that it hears are readers. */
import { createSocket } from "node:dgram";
import type { Address } from "../../src/index.ts";
import { sleep } from "../support/e2e/wait.ts";
import { campaign } from "./campaign.ts";
import { grouped } from "./measure.ts";
import { nowNs } from "./recorder.ts";
import { GOES_ON_MS_MAX, mustGoOn, QUICK_ELECTION_MAX_MS, repeat } from "./round.ts";

const TIMEOUTS_MIN = 2;
const TIMEOUTS_MAX = 20;
const BURST = 8;
/** Readers of each node by name. One asks anew soon after its answer, or without it: what a leader
 *  says is stale only if it was asked after its successor had acknowledged something. */
const ASKERS_PER_NODE = 3;
const ASKER_PATIENCE_MS = 30;
const ASKER_REST_MS = 10;
/** More than the largest receive buffer that a node asks for: datagrams, and bytes of each. */
const GARBAGE = [
  [400, 60_000],
  [1_000, 1_000],
  [1_000, 40],
] as const;
/** A read that waits before a sleeping node must outlast its sleep. */
const PATIENCE_MS = QUICK_ELECTION_MAX_MS * TIMEOUTS_MAX + 2_000;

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
  // With more of them elections time out, and fewer pauses get done.
  lanes: [3, 4],
  perRound: 25,
  load: { clients: 2, sendersPerClient: 3, readersPerClient: 1, restMsMax: 10 },
  /** Pauses in which another leader acknowledged something; operations before the door of a leader
   *  that slept, and just after it woke up. */
  tally: () => ({ overtaken: 0, before: 0 }),
  text: ({ broken, done, operations }, { overtaken, before }) =>
    `${broken} violations in ${done} pauses. A new leader acknowledged entries during ` +
    `${grouped(overtaken)} of the pauses. Of ${operations} operations, ${grouped(before)} ` +
    "were sent to the paused leader.",
  async trouble({ nodes, recorder, random, defer }, tally) {
    const client = await nodes.client();
    /** Reads the last known entry at one node, whether it leads, follows or sleeps. */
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
      // The client must believe in this leader, so that its requests lie there.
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
      // To whoever is believed to lead; they stay outstanding until somebody answers.
      const operations: Promise<unknown>[] = burst(send);
      // A leader that hears nobody steps down by itself soon after its successor was elected.
      await (random() < 0.5 ? overtaken : sleep(pauseMs));
      nodes.node(id).resume();
      // Linearizable reads there, of what must be there and of what is not there yet.
      const next = recorder.highestIndex + 1;
      operations.push(...burst((at) => read(id, Math.max(1, next - at))), ...burst(send));
      if ((await overtaken) !== null) tally.overtaken++;
      tally.before += (await Promise.all(operations)).length;
      await mustGoOn({ recorder }, pausedNs, "a pause");
      return 1;
    };
  },
});

/** Nothing more fits into the socket's buffer afterwards. */
async function fillEars({ host, port }: Address): Promise<void> {
  const socket = createSocket("udp4");
  for (const [datagrams, bytes] of GARBAGE) {
    const garbage = Buffer.alloc(bytes);
    for (let at = 0; at < datagrams; at++)
      await new Promise<void>((resolve) => socket.send(garbage, port, host, () => resolve()));
  }
  await new Promise<void>((resolve) => void socket.close(() => resolve()));
}
