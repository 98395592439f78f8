/** `raft wipe`: makes stopped nodes of this machine new again. It asks, and shows what would be
 *  lost. */

import { listOf, nodesText } from "../base/lists.ts";
import type { NodeId } from "../base/types.ts";
import { clusterFlag } from "../explain/hints.ts";
import { heirOf } from "../node/formation-record.ts";
import { wipeDirectory } from "../storage/identity.ts";
import { checkAccess } from "../storage/real-disk.ts";
import { agrees, type CommandContext, type RaftCommand } from "./command.ts";
import { CommandError, UsageError } from "./exit-codes.ts";
import {
  dataOf,
  lockOn,
  nodeSeenIn,
  nodesHere,
  nodesRunning,
  takenError,
  type NodeHere,
} from "./local-nodes.ts";
import { absolutePath } from "./places.ts";
import { FLAGS, parseIdOr } from "./settings.ts";
import { DEFAULT_CLUSTER, onlyCluster, readNamedCluster, TARGET_FLAGS } from "./target.ts";
import { dayAndTime, entriesText } from "../explain/wording.ts";

export const wipeCommand: RaftCommand = {
  name: "wipe",
  summary: "deletes a stopped node's data on this machine; the node is new afterwards",
  notes: [
    "A member that was wiped cannot vote any more until the cluster lets it back in with members replace.",
  ],
  words: { hint: "[ID | all]", min: 0, max: 1 },
  args: { yes: FLAGS.yes, ...TARGET_FLAGS, "data-dir": FLAGS["data-dir"] },
  examples: [
    ["wipe 1", "shows what node 1 holds, and asks"],
    ["wipe 1 --yes", "does not ask"],
    ["wipe all", "all that this machine has of one cluster"],
  ],
  exits: [4, 7, 8, 130],
  async run(args, context) {
    const typed = args.word(args.words[0], parseIdOr("all"));
    const cluster = readNamedCluster(args, context);
    const dataDir = args.text("data-dir");
    const nodes =
      dataDir === null
        ? chooseNodes(nodesHere(context.machine, cluster), cluster, typed, context.executable)
        : [nodeOf(absolutePath(context.machine, dataDir), typed, cluster)];
    const running = nodes.find(({ held }) => held !== null);
    if (running !== undefined) {
      const ids = nodesRunning(nodes, running.cluster).map(({ id }) => id);
      if (ids.length < 2) throw takenError(running, context.executable);
      const stop = `${context.executable} stop all${clusterFlag(running.cluster)}`;
      throw new CommandError(`${nodesText(ids)} already run here. Stop them: ${stop}`, 8);
    }
    if (!args.on("yes")) {
      for (const line of nodes.flatMap((node) => describeNode(node, context.executable)))
        context.terminal.say(line);
      if (!(await agrees("delete it all?", "nothing was deleted", context))) return 4;
    }
    for (const node of nodes) wipe(node, context);
    return 0;
  },
};

/** null: the only one there is. */
type WipeTarget = NodeId | "all" | null;

/** The node in a typed directory, even when the file that says whose it is cannot be read. */
function nodeOf(directory: string, typed: WipeTarget, cluster: string | null): NodeHere {
  const id = typed === "all" ? null : typed;
  checkAccess(directory, false);
  const node = nodeSeenIn(directory, { cluster: cluster ?? DEFAULT_CLUSTER, id: id ?? 1 });
  if (node === null) throw new CommandError(`${directory} holds no data of raft`, 2);
  if (dataOf(directory)?.isBackup === true)
    throw new CommandError(`${directory} is a backup, not a node's data: nothing was deleted`, 8);
  if ((id ?? node.id) === node.id && (cluster ?? node.cluster) === node.cluster) return node;
  throw new UsageError(`${directory} is node ${node.id} of cluster ${node.cluster}`, false);
}

/** The only node on this machine that was meant, or all of one cluster. Throws with the choice when
 *  there are none or several. */
export function chooseNodes(
  here: readonly NodeHere[],
  cluster: string | null,
  typed: WipeTarget,
  executable: string,
): readonly NodeHere[] {
  const id = typed === "all" ? null : typed;
  const matching = here.filter(
    (node) => (cluster ?? node.cluster) === node.cluster && (id ?? node.id) === node.id,
  );
  const which = id === null ? "node" : `node ${id}`;
  const meant = cluster === null ? which : `${which} of cluster ${cluster}`;
  if (matching.length === 0) {
    const others = here.map((node) => `${node.id} of ${node.cluster}`);
    const there = others.length === 0 ? "" : ` (there is ${listOf(others)})`;
    throw new CommandError(`no ${meant} has data on this machine${there}`, 2);
  }
  const of = onlyCluster(matching.map((node) => node.cluster));
  if (matching.length === 1 || typed === "all") return matching;
  const words = [...matching.map((node) => node.id), "all"];
  const commands = words.map((word) => `${executable} wipe ${word}${clusterFlag(of)}`);
  throw new UsageError(`which one?   ${commands.join("   ")}`, false);
}

/** What would be lost. */
function describeNode(node: NodeHere, executable: string): readonly string[] {
  const data = dataOf(node.directory);
  const place = `data in ${node.directory}`;
  const who = `node ${node.id} of cluster ${node.cluster}`;
  if (data === null) return [`${who}: nothing readable`, place];
  const entries = data.entries === null ? "entries unreadable" : entriesText(data.entries);
  const { identity } = data;
  const foundedMs = identity?.foundedMs ?? null;
  const founded = foundedMs === null ? "not founded" : `founded ${dayAndTime(foundedMs)}`;
  const used = data.lastUsedMs === null ? "" : `, last used ${dayAndTime(data.lastUsedMs)}`;
  const lines = [`${who}: ${entries}, ${founded}${used}`, place];
  // Whoever waits for what was founded on its log is no member there.
  if (identity?.member === true && heirOf(identity.children) === undefined) {
    const flag = clusterFlag(node.cluster);
    lines.push(
      `it is a member: without its data it cannot vote until the others let it back in (${executable} members replace ${node.id}${flag})`,
    );
  }
  return lines;
}

function wipe(node: NodeHere, { terminal, clock }: CommandContext): void {
  const lock = lockOn(node.directory, clock);
  try {
    wipeDirectory(node.directory);
  } finally {
    lock.release();
  }
  terminal.say(
    `node ${node.id} of cluster ${node.cluster} is wiped: its next start is that of a new node`,
  );
}
