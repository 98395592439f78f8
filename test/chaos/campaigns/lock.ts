/**
 * The `lock` campaign: checks mutual exclusion while lock holders and nodes are killed or paused.
 *
 * Three processes compete for one lock, and the holder writes to a file that must never have two
 * writers. Meanwhile a client appends entries with the fencing token that wrote last, as a stalled
 * holder would. The log may accept such an entry only while that token holds the lock.
 */
import { pick } from "../../../src/sim/random-streams.ts";
import { signalProcessChain, startWriter, readTokens } from "../../support/e2e/lock-writer.ts";
import { lastReportedLeader } from "../../support/e2e/process-fixture.ts";
import type { RunningProcess } from "../../support/e2e/running-process.ts";
import { sleep, until } from "../../support/e2e/wait.ts";
import { campaign } from "../cluster-campaign.ts";
import { grouped, SafetyViolation } from "../campaign.ts";
import { nowNs } from "../recorder.ts";
import { GOES_ON_MS_MAX, mustGoOn, repeat } from "../round.ts";

const LOCK = "writer";
const WANTING = 3;

/**
 * The signals to send to the lock holder's processes. Position 0 is `raft lock`, position 1 is its
 * watchdog, and position 2 is the command.
 */
const BLOWS = [
  { what: "the command", places: [2], signal: "SIGKILL" },
  { what: "raft lock", places: [0], signal: "SIGKILL" },
  { what: "the watchdog", places: [1], signal: "SIGKILL" },
  { what: "raft lock and the watchdog", places: [0, 1], signal: "SIGKILL" },
  { what: "raft lock", places: [0], signal: "SIGSTOP" },
] as const;

/** The campaign that checks mutual exclusion with `raft lock`. */
export const measure = campaign({
  name: "lock",
  title: "Mutual exclusion with raft lock",
  description:
    "Three `raft lock` processes compete for one lock, and the holder writes to a shared file. The holder, its watchdog, its command and the nodes are killed or paused at random. Meanwhile, a client appends entries with fencing tokens that may be out of date.",
  unit: "kills",
  targets: { ci: 20, hour: 200 },
  demand:
    "Two commands never run at the same time, and no entry is appended with the token of a lost lock.",
  minutes: 4,
  unavailable: () => (process.platform === "linux" ? null : "needs /proc"),
  lanes: [4, 10],
  perRound: 60,
  load: { clients: 1, sendersPerClient: 1, readersPerClient: 1, restMsMax: 50 },
  tally: () => ({ holders: 0, entries: 0 }),
  text: ({ broken, done }, { holders, entries }) =>
    `${broken} violations in ${done} kills. The lock had ${grouped(holders)} successive holders, ` +
    `and ${grouped(entries)} entries were appended with their tokens.`,
  async trouble(troubled, tally) {
    const { nodes, recorder, random, defer } = troubled;
    const client = await nodes.client();
    const tokens = () => readTokens(nodes, LOCK);
    const last = () => tokens().at(-1) ?? 0;

    // Deferred functions run in reverse order, so this check runs after all contenders have exited.
    defer(async () => {
      const written = tokens();
      const fallen = written.find((token, at) => token < (written[at - 1] ?? 0));
      if (fallen !== undefined)
        throw new SafetyViolation(`the holder with token ${fallen} wrote after a later holder`);
      tally.holders += new Set(written).size;
      let held = 0;
      for await (const entry of client.log({ all: true, timeoutMs: GOES_ON_MS_MAX })) {
        if (entry.change !== undefined) held = entry.change.type === "acquire" ? entry.index : 0;
        const [, token] = /^under (\d+):/.exec(new TextDecoder().decode(entry.bytes)) ?? [];
        if (token === undefined) continue;
        if (Number(token) !== held)
          throw new SafetyViolation(
            `entry ${entry.index} was appended with the token of a lost lock`,
          );
        tally.entries++;
      }
    });

    let wanting: RunningProcess[] = [];
    defer(() => Promise.all(wanting.map((one) => one.kill())));
    /**
     * Replaces the contenders that have exited, and returns the one that wrote to the file last.
     * Returns undefined if that process is no longer running.
     */
    const findHolder = (): RunningProcess | undefined => {
      wanting = wanting.filter((one) => one.isRunning);
      while (wanting.length < WANTING) wanting.push(startWriter(nodes, LOCK));
      const yours = `Acquired lock "${LOCK}" (fencing token ${last()})`;
      return wanting.find(({ lines }) => lines.some((line) => line.includes(yours)));
    };

    /**
     * Appends an entry with the latest token seen, like a stalled holder that may have lost the
     * lock.
     */
    const send = async (number: number): Promise<void> => {
      const token = last() || 1;
      const options = { lock: { name: LOCK, token }, timeoutMs: 2_000 };
      await recorder.send(client, "holder", [`under ${token}: ${number}`], options);
      await sleep(20);
    };
    repeat(defer, [send]);

    /**
     * Kills nodes, signals the lock holder or does both, and then waits for the cluster to recover.
     */
    return async () => {
      const holder = await until("a process holds the lock", findHolder, GOES_ON_MS_MAX);
      const sinceNs = nowNs();
      const roll = random();
      let hits = 0;
      if (roll < 0.5) {
        const ids = random() < 0.5 ? nodes.ids : [lastReportedLeader([nodes])?.id ?? 1];
        await Promise.all(ids.map((id) => nodes.node(id).kill()));
        for (const id of ids) nodes.restart(id);
        hits += ids.length;
      }
      if (roll > 0.25) {
        const { what, places, signal } = pick(random, BLOWS);
        const token = last();
        signalProcessChain(holder.pid, places, signal);
        await until(
          `a new holder writes after ${what} received ${signal}`,
          () => last() > token,
          GOES_ON_MS_MAX,
        );
        if (signal === "SIGSTOP") await holder.kill();
        hits += 1;
      }
      await mustGoOn(troubled, sinceNs, "a kill");
      return hits;
    };
  },
});
