/**
 * The `lock` campaign: checks mutual exclusion while lock holders and nodes are killed or paused.
 *
 * Three processes compete for one lock, and the holder writes to a file that must never have two
 * writers. Meanwhile a client appends entries with the fencing token that wrote last, as a stalled
 * holder would. The log may accept such an entry only while that token holds the lock.
 */
import { pick } from "../../../src/sim/random-streams.ts";
import {
  isCommandBoundToWatchdog,
  signalProcessChain,
  startWriter,
  readTokens,
} from "../../support/e2e/lock-writer.ts";
import { lastReportedLeader } from "../../support/e2e/process-fixture.ts";
import type { RunningProcess } from "../../support/e2e/running-process.ts";
import { sleep, until } from "../../support/e2e/wait.ts";
import { defineClusterCampaign } from "../cluster-campaign.ts";
import { formatNumber, SafetyViolation } from "../campaign.ts";
import { nowNs } from "../recorder.ts";
import { RECOVERY_TIMEOUT_MS, waitForProgress, runInLoops } from "../round.ts";

const LOCK = "writer";
const CONTENDER_COUNT = 3;

/**
 * The signals to send to the lock holder's processes. Position 0 is `raft lock`, position 1 is its
 * watchdog, and position 2 is the command.
 */
const HOLDER_FAULTS = [
  { victim: "the command", positions: [2], signal: "SIGKILL" },
  { victim: "raft lock", positions: [0], signal: "SIGKILL" },
  { victim: "the watchdog", positions: [1], signal: "SIGKILL" },
  { victim: "raft lock and the watchdog", positions: [0, 1], signal: "SIGKILL" },
  { victim: "raft lock", positions: [0], signal: "SIGSTOP" },
] as const;

/** The campaign that checks mutual exclusion with `raft lock`. */
export const lockCampaign = defineClusterCampaign({
  name: "lock",
  title: "Mutual exclusion with raft lock",
  description:
    "Three `raft lock` processes compete for one lock, and the holder writes to a shared file. The holder, its watchdog, its command and the nodes are killed or paused at random. Meanwhile, a client appends entries with fencing tokens that may be out of date.",
  unit: "kills",
  targets: { ci: 20, hour: 200 },
  requirement:
    "Two commands never run at the same time, and no entry is appended with the token of a lost lock.",
  minutes: 1.5,
  skipReason: () => (process.platform === "linux" ? null : "needs /proc"),
  maxConcurrentRounds: 4,
  unitsPerWorker: 10,
  unitsPerRound: 60,
  load: { clients: 1, sendersPerClient: 1, readersPerClient: 1, maxDelayMs: 50 },
  createStats: () => ({ holders: 0, entries: 0 }),
  summarize: ({ failedChecks, completed }, { holders, entries }) =>
    `${failedChecks} violations in ${completed} kills. The lock had ${formatNumber(holders)} successive holders, ` +
    `and ${formatNumber(entries)} entries were appended with their tokens.`,
  async prepareFaults(context, stats) {
    const { nodes, recorder, random, defer } = context;
    const client = await nodes.client();
    const tokens = () => readTokens(nodes, LOCK);
    const lastToken = () => tokens().at(-1) ?? 0;

    // Deferred functions run in reverse order, so this check runs after all contenders have exited.
    defer(async () => {
      const written = tokens();
      const staleToken = written.find((token, position) => token < (written[position - 1] ?? 0));
      if (staleToken !== undefined)
        throw new SafetyViolation(`the holder with token ${staleToken} wrote after a later holder`);
      stats.holders += new Set(written).size;
      let heldToken = 0;
      for await (const entry of client.log({ all: true, timeoutMs: RECOVERY_TIMEOUT_MS })) {
        // A checkpoint only records the age of the lock, and leaves it with its holder.
        if (entry.change !== undefined && entry.change.type !== "checkpoint")
          heldToken = entry.change.type === "acquire" ? entry.index : 0;
        const [, token] = /^under (\d+):/.exec(new TextDecoder().decode(entry.bytes)) ?? [];
        if (token === undefined) continue;
        if (Number(token) !== heldToken)
          throw new SafetyViolation(
            `entry ${entry.index} was appended with the token of a lost lock`,
          );
        stats.entries++;
      }
    });

    let contenders: RunningProcess[] = [];
    defer(() => Promise.all(contenders.map((contender) => contender.kill())));
    /**
     * Replaces the contenders that have exited, and returns the one that wrote to the file last.
     * Returns undefined if that process is no longer running, or has only just started its command.
     * The locks guide says that a command survives the death of both processes in that moment.
     */
    const findHolder = (): RunningProcess | undefined => {
      contenders = contenders.filter((contender) => contender.isRunning);
      while (contenders.length < CONTENDER_COUNT) contenders.push(startWriter(nodes, LOCK));
      const acquiredLine = `Acquired lock "${LOCK}" (fencing token ${lastToken()})`;
      return contenders.find(
        ({ lines, pid }) =>
          lines.some((line) => line.includes(acquiredLine)) && isCommandBoundToWatchdog(pid),
      );
    };

    /**
     * Appends an entry with the latest token seen, like a stalled holder that may have lost the
     * lock.
     */
    const send = async (sequence: number): Promise<void> => {
      const token = lastToken() || 1;
      const options = { lock: { name: LOCK, token }, timeoutMs: 2_000 };
      await recorder.send(client, "holder", [`under ${token}: ${sequence}`], options);
      await sleep(20);
    };
    runInLoops(defer, [send]);

    /**
     * Kills nodes, signals the lock holder or does both, and then waits for the cluster to recover.
     */
    return async () => {
      const holder = await until("a process holds the lock", findHolder, RECOVERY_TIMEOUT_MS);
      const sinceNs = nowNs();
      const roll = random();
      let kills = 0;
      if (roll < 0.5) {
        const ids = random() < 0.5 ? nodes.ids : [lastReportedLeader([nodes])?.id ?? 1];
        await Promise.all(ids.map((id) => nodes.node(id).kill()));
        for (const id of ids) nodes.restart(id);
        kills += ids.length;
      }
      if (roll > 0.25) {
        const { victim, positions, signal } = pick(random, HOLDER_FAULTS);
        const token = lastToken();
        signalProcessChain(holder.pid, positions, signal);
        await until(
          `a new holder writes after ${victim} received ${signal}`,
          () => lastToken() > token,
          RECOVERY_TIMEOUT_MS,
        );
        if (signal === "SIGSTOP") await holder.kill();
        kills += 1;
      }
      await waitForProgress(context, sinceNs, "a kill");
      return kills;
    };
  },
});
