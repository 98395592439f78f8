/**
 * `raft simulate` runs a cluster on simulated time inside this process and prints what happens. It
 * demonstrates elections, partitions and packet loss on a single machine.
 */

import {
  demonstrate,
  type DemonstrationResult,
  type DemonstrationOptions,
} from "../../sim/demonstration.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { pickFlags, SIMULATE } from "../args/options.ts";
import { parseFraction } from "../args/values.ts";
import { type RaftCommand, formatCommandLine } from "../command.ts";

/** The declaration of `raft simulate`. */
export const simulateCommand: RaftCommand = {
  name: "simulate",
  summary: "Run a deterministic simulation with injected faults",
  positionals: { usage: "", min: 0, max: 0 },
  args: pickFlags(
    ...(["seed", "nodes", "entries", "loss", "duplicate", "reorder", "crash"] as const),
    ...(["partition", "trace", "json", "verbose"] as const),
  ),
  json: {
    shape:
      "{seed, nodes, entries, crashes, partitions, loss, duplicate, reorder, violations, acknowledged, unknown, leaders, lastIndex, faults: {crashes, partitions, lost, duplicated, delayed, blocked}, fingerprint, events, finished, simulatedMs, safe}",
    fields: [
      ["violations", "Descriptions of the safety violations that were found"],
      ["unknown", "Number of appends whose outcome the client never learned"],
      ["leaders", "Number of terms that had a leader"],
      [
        "faults",
        "Number of crashes and partitions that occurred, and of datagrams that were lost, duplicated, delayed or blocked by a partition",
      ],
      ["fingerprint", "Hash of the run; identical runs have the same hash"],
      ["finished", "False if the simulation was interrupted"],
      ["trace", "Only with --trace: the lines of the trace"],
    ],
  },
  examples: [
    ["simulate", "Bootstrap three nodes, elect a leader and append ten entries"],
    ["simulate --trace --entries 1", "Show the Raft messages for one election and one entry"],
    ["simulate --crash 2 --partition 2 --loss 10%", "Watch the cluster recover from faults"],
    ["simulate --nodes 5 --seed 4711", "Repeat exactly the same run each time"],
  ],
  notes: [
    "The simulation runs the real node and client code in one process, with a simulated clock, network and disks. It does not need or affect a running cluster. Each line of output starts with the simulated time in seconds.",
    "With --trace, each Raft message is printed when it arrives, with the field names from Figure 2 of the Raft paper. For example, `1 -> 2` marks a message from node 1 to node 2, entries=[2] means that it carries the entry at index 2, and entries=[8..12] the entries at indexes 8 to 12.",
    "--trace also shows each message that the network drops, duplicates or delays. It does not show messages to a crashed node. It also hides heartbeats and heartbeat replies that only repeat the previous one.",
    "Unlike in Figure 2 of the Raft paper, a node sends PreVote before an election, to ask whether it could win (section 9.6 of Ongaro's dissertation).",
    "Unlike in the Raft paper, a heartbeat has no prevLogIndex, and its reply has no success field. As in etcd, a heartbeat only maintains leadership and passes on the commit index, so the follower does not check that its log matches the leader's. The leader therefore never sends a leaderCommit above that follower's matchIndex in a heartbeat.",
    "A follower that rejects AppendEntries returns two fields that are not in the Raft paper: hintIndex and hintTerm. They identify the follower's last entry that could still match the leader's log, so that the leader can retry from there.",
    "After every event, the simulator checks the five safety properties from Figure 3 of the Raft paper: Election Safety, Leader Append-Only, Log Matching, Leader Completeness and State Machine Safety. If one is violated, the exit code is 1.",
  ],
  exitCodes: [130],
  handlesShutdown: true,
  async run(args, context) {
    const { terminal, signal } = context;
    const options = readSimulateOptions(args, context.clock.wallMs());
    const json = args.isEnabled("json");
    const trace = args.isEnabled("trace");
    args.throwIfInvalid();
    const traceLines: string[] = [];
    const pendingLines: string[] = [];
    const result = await demonstrate(options, {
      log(nowMs, line, detail) {
        if (!detail || trace) pendingLines.push(`${formatSeconds(nowMs)}  ${line}`);
      },
      // Between batches of simulated events, write the pending output and yield to the event loop.
      // This lets the process handle Ctrl-C and wait for a slow reader of its output.
      async flush() {
        const lines = pendingLines.splice(0);
        if (json) traceLines.push(...lines);
        else await terminal.writeOutput(lines.map((line) => `${line}\n`).join(""));
        await new Promise<void>((resolve) => context.clock.defer(resolve));
      },
      isAborted: () => signal.aborted,
    });
    const seed = args.isSpecified("seed") ? "" : ` --seed ${options.seed}`;
    const text = json
      ? JSON.stringify(simulationJson(options, result, trace ? traceLines : null))
      : `\n${formatSummary(options, result)}\nTo repeat this run:\n    ${formatCommandLine(context)}${seed}`;
    await terminal.writeOutput(`${text}\n`);
    if (result.violations.length > 0) return 1;
    return result.finished ? 0 : 130;
  },
};

/** Reads the options of `raft simulate`. The default seed is derived from `wallMs`. */
export function readSimulateOptions(args: ArgumentReader, wallMs: number): DemonstrationOptions {
  const readFraction = (name: "loss" | "duplicate" | "reorder"): number =>
    args.read(name, parseFraction, 0);
  const options = {
    seed: args.readInteger("seed", "the seed", 0, SIMULATE.maxSeed) ?? Math.floor(wallMs) % 100_000,
    nodes:
      args.readInteger("nodes", "the number of nodes", 1, SIMULATE.maxNodes) ??
      SIMULATE.defaultNodes,
    entries:
      args.readInteger("entries", "the number of entries", 0, SIMULATE.maxEntries) ??
      SIMULATE.defaultEntries,
    crashes: args.readInteger("crash", "the number of crashes", 0, SIMULATE.maxFaults) ?? 0,
    partitions:
      args.readInteger("partition", "the number of partitions", 0, SIMULATE.maxFaults) ?? 0,
    loss: readFraction("loss"),
    duplicate: readFraction("duplicate"),
    reorder: readFraction("reorder"),
  };
  if (options.nodes === 1 && options.partitions > 0)
    args.problems.push("--partition requires at least two nodes");
  return options;
}

/** Formats a simulated time as right-aligned seconds, such as "   1.612". */
function formatSeconds(nowMs: number): string {
  return (nowMs / 1_000).toFixed(3).padStart(8);
}

/** Formats the summary that is printed at the end of a simulation. */
function formatSummary(options: DemonstrationOptions, result: DemonstrationResult): string {
  const { violations, acknowledged, unknown, leaders, lastIndex, faults, events, simulatedMs } =
    result;
  const counts = Object.entries(FAULT_LABELS).flatMap(([fault, label]) => {
    const count = faults[fault as keyof typeof faults];
    return count === 0 ? [] : [`${label}: ${count}`];
  });
  return [
    `Entries acknowledged: ${acknowledged} of ${options.entries}`,
    ...(unknown === 0 ? [] : [`Entries whose outcome the client never learned: ${unknown}`]),
    `Leaders elected: ${leaders}`,
    ...counts,
    `Simulated time: ${(simulatedMs / 1_000).toFixed(1)} s (${events} events)`,
    "",
    ...(result.finished ? [] : ["The run was interrupted."]),
    lastIndex === null
      ? "The nodes did not have the same committed log when the run ended."
      : `All nodes have the same log, committed up to index ${lastIndex}.`,
    ...violations.map((violation) => `VIOLATION: ${violation}`),
    violations.length === 0
      ? "No safety property was violated."
      : "This is a bug in raft. Please report it, and include the command below.",
  ].join("\n");
}

const FAULT_LABELS: Readonly<Record<keyof DemonstrationResult["faults"], string>> = {
  crashes: "Node crashes",
  partitions: "Partitions",
  blocked: "Datagrams dropped by partitions",
  lost: "Datagrams dropped by packet loss",
  duplicated: "Datagrams duplicated",
  delayed: "Datagrams delayed",
};

function simulationJson(
  options: DemonstrationOptions,
  result: DemonstrationResult,
  lines: readonly string[] | null,
): object {
  const { simulatedMs, ...results } = result;
  const trace = lines === null ? {} : { trace: lines.map((line) => line.trimStart()) };
  return {
    ...options,
    ...results,
    simulatedMs,
    safe: result.violations.length === 0,
    ...trace,
  };
}
