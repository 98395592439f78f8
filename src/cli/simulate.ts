/** `raft simulate`: a cluster on virtual time in this process, told line by line. No second machine
 *  is needed to see an election, a partition or a lost datagram. */

import { entriesText } from "../explain/wording.ts";
import { demonstrate, type Demonstration, type Wish } from "../sim/demonstration.ts";
import { type RaftCommand, typedCommand } from "./command.ts";
import { flagsOf, parsePart, type SettingsReader } from "./settings.ts";

const SEED_MAX = 0xffff_ffff;
const NODES_MAX = 9;
const ENTRIES_MAX = 100_000;
const TROUBLES_MAX = 1_000;

export const simulateCommand: RaftCommand = {
  name: "simulate",
  summary: "runs a whole cluster on virtual time in this process and tells what happens",
  words: { hint: "", min: 0, max: 0 },
  args: flagsOf(
    ...(["seed", "nodes", "entries", "loss", "duplicate", "reorder", "crash"] as const),
    ...(["partition", "trace", "json", "verbose"] as const),
  ),
  json: "{seed, nodes, entries, crashes, partitions, loss, duplicate, reorder, violations, acknowledged, unknown, leaders, lastIndex, faults, fingerprint, events, worldMs, finished, sound}; with --trace also trace",
  examples: [
    ["simulate", "three nodes are founded, elect a leader and take ten entries"],
    ["simulate --trace --entries 1", "every message of an election and of one entry"],
    ["simulate --crash 2 --partition 2 --loss 10%", "trouble, and how it is overcome"],
    ["simulate --nodes 5 --seed 4711", "the same run, event for event, each time"],
  ],
  notes: [
    "Time, network and disks are simulated; the nodes and the client are this very program.",
    "With --trace a message is told where it arrives, and a datagram where it is lost; a heartbeat that says the same as the one before it is left out. In front stands the moment, in seconds of the simulated world. For example:",
    "`1 -> 2  append  term 3  40..44  commit 39`: node 2 hears from leader 1 of term 3 the entries 40 to 44, and that all up to 39 are committed.",
    "`2 -> 1  appendReply  term 3  has 44`: they are on the disk of node 2.",
    "Invariants of the Raft paper are checked after every event: a broken one is exit 1.",
  ],
  exits: [130],
  endsItself: true,
  async run(args, context) {
    const { terminal, signal } = context;
    const wish = readWish(args, context.clock.wallMs());
    const json = args.on("json");
    const trace = args.on("trace");
    args.check();
    const trail: string[] = [];
    const waiting: string[] = [];
    const verdict = await demonstrate(wish, {
      tell(nowMs, line, detail) {
        if (!detail || trace) waiting.push(`${seconds(nowMs)}  ${line}`);
      },
      // Between two slices of the run Ctrl-C is heard, and a slow reader waited for.
      async breathe() {
        const lines = waiting.splice(0);
        if (json) trail.push(...lines);
        else await terminal.out(lines.map((line) => `${line}\n`).join(""));
        await new Promise<void>((resolve) => context.clock.soon(resolve));
      },
      isOver: () => signal.aborted,
    });
    const seed = args.typed("seed") ? "" : ` --seed ${wish.seed}`;
    const text = json
      ? JSON.stringify(asJson(wish, verdict, trace ? trail : null))
      : `\n${renderVerdict(wish, verdict)}\nagain: ${typedCommand(context)}${seed}`;
    await terminal.out(`${text}\n`);
    if (verdict.violations.length > 0) return 1;
    return verdict.finished ? 0 : 130;
  },
};

function readWish(args: SettingsReader, wallMs: number): Wish {
  const part = (name: "loss" | "duplicate" | "reorder"): number => args.read(name, parsePart, 0);
  const what = "a number here";
  const wish = {
    seed: args.whole("seed", "a seed", 0, SEED_MAX) ?? Math.floor(wallMs) % 100_000,
    nodes: args.whole("nodes", what, 1, NODES_MAX) ?? 3,
    entries: args.whole("entries", what, 0, ENTRIES_MAX) ?? 10,
    crashes: args.whole("crash", what, 0, TROUBLES_MAX) ?? 0,
    partitions: args.whole("partition", what, 0, TROUBLES_MAX) ?? 0,
    loss: part("loss"),
    duplicate: part("duplicate"),
    reorder: part("reorder"),
  };
  if (wish.nodes === 1 && wish.partitions > 0)
    args.problems.push("--partition: a single node cannot be cut off from others");
  return wish;
}

/** "   1.612": seconds of the simulated world. */
function seconds(nowMs: number): string {
  return (nowMs / 1_000).toFixed(3).padStart(8);
}

/** What came of it, in a few sentences. */
function renderVerdict(wish: Wish, verdict: Demonstration): string {
  const { violations, acknowledged, unknown, leaders, lastIndex, faults, events, worldMs } =
    verdict;
  const logs =
    lastIndex === null
      ? "the nodes do not hold the same log (yet)"
      : `every node holds the same log up to index ${lastIndex}`;
  const fate = unknown === 0 ? "" : `, ${unknown} of unknown outcome`;
  const troubles = [...faults].map(([fault, count]) => `${fault} ${count}`).join(", ");
  return [
    `${acknowledged} of ${entriesText(wish.entries)} acknowledged${fate}; ${logs}`,
    `terms with a leader: ${leaders}; faults: ${troubles || "none"}`,
    `${events} events in ${(worldMs / 1_000).toFixed(1)} s of simulated time` +
      (verdict.finished ? "" : ", then interrupted"),
    violations.length === 0
      ? "no invariant was broken"
      : `BROKEN: ${violations.join("\nBROKEN: ")}\nThis is a bug in raft: please report the line below.`,
  ].join("\n");
}

function asJson(wish: Wish, verdict: Demonstration, lines: readonly string[] | null): object {
  const faults = Object.fromEntries(verdict.faults);
  const trace = lines === null ? {} : { trace: lines.map((line) => line.trimStart()) };
  return { ...wish, ...verdict, faults, sound: verdict.violations.length === 0, ...trace };
}
