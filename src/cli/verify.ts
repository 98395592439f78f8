/** `raft verify`: reads everything that stopped nodes of this machine hold, and what running ones
 *  no longer write to, and says whether it is sound. */

import { join } from "node:path";
import { shellQuote } from "../base/text.ts";
import type { NodeId } from "../base/types.ts";
import { DAMAGE_FILE } from "../storage/hard-state.ts";
import { type DirectoryReport, type FileReport, verifyDirectory } from "../storage/inspect.ts";
import { isDirectory, listDirectories } from "../storage/real-disk.ts";
import type { RaftCommand } from "./command.ts";
import { CommandError } from "./exit-codes.ts";
import { clusterFlag, Hints } from "../explain/hints.ts";
import { dataOf, nodeSeenIn, nodesHere, refuseHidden, type NodeHere } from "./local-nodes.ts";
import { absolutePath, isUsualDirectory, type Machine, maybeStateDirectory } from "./places.ts";
import { FLAGS } from "./settings.ts";
import { type Column, left, renderTable } from "./table.ts";
import { DEFAULT_CLUSTER, readNamedCluster, TARGET_FLAGS } from "./target.ts";

export const verifyCommand: RaftCommand = {
  name: "verify",
  summary: "checks what nodes of this machine hold, or a backup; changes nothing",
  notes: [
    "Of a running node it checks the identity and the segments that are no longer written to. The node itself reads its entries once a day and checks its segment headers continuously. It repairs what is corrupt, and `raft status` then says so.",
    "`raft restore` accepts exactly the logs that pass this check.",
  ],
  words: { hint: "[DIR]", min: 0, max: 1 },
  args: { ...TARGET_FLAGS, "data-dir": FLAGS["data-dir"] },
  examples: [
    ["verify", "every node that has data on this machine"],
    ["verify DIR", "the node or the backup in that directory, or those below it"],
  ],
  exits: [7, 8, 130],
  async run(args, context) {
    const { terminal, machine } = context;
    const [word] = args.words;
    if (word !== undefined && args.typed("data-dir"))
      args.problems.push("DIR or --data-dir, not both");
    const cluster = readNamedCluster(args, context);
    const typed = word ?? args.text("data-dir");
    let isSound = true;
    for (const node of nodesWithData(typed, cluster, machine)) {
      const report = verifyDirectory(node.directory, node.held !== null);
      isSound &&= report.ok;
      const text = renderReport(node, report, context.executable, dataFlag(node, machine));
      await terminal.out(`${text}\n`);
    }
    return isSound ? 0 : 7;
  },
};

/** The node or the backup in a directory, or those below it; null: the nodes in the usual places.
 *  Throws a CommandError: 2 when there is none, 8 where another release wrote one. */
export function nodesWithData(
  typed: string | null,
  cluster: string | null,
  machine: Machine,
): readonly NodeHere[] {
  const place = typed === null ? null : absolutePath(machine, typed);
  const found = place === null ? nodesHere(machine, cluster) : nodesUnder(place, cluster);
  const nodes = found.filter((node) => (cluster ?? node.cluster) === node.cluster);
  for (const { directory } of nodes) {
    const need = dataOf(directory)?.need ?? null;
    if (need !== null) throw new CommandError(`${directory}: ${need}`, 8);
  }
  if (nodes.length > 0) return nodes;
  const looked = place ?? usualPlace(machine, cluster);
  if (looked !== null) refuseHidden(looked, 2);
  if (place !== null && !isDirectory(place))
    throw new CommandError(`there is no directory ${typed}`, 2);
  const what = cluster === null ? "" : `of cluster ${cluster} `;
  const where =
    typed === null ? "on this machine; where it lies elsewhere name the directory" : `in ${typed}`;
  throw new CommandError(`no node ${what}has data ${where}`, 2);
}

/** Where the data of a cluster, or of all, lies unless another place is named; null: this account
 *  has none. */
function usualPlace(machine: Machine, cluster: string | null): string | null {
  const state = maybeStateDirectory(machine);
  return state === null || cluster === null ? state : join(state, cluster);
}

/** The node in a directory, or those in the directories of a cluster or of all clusters. */
export function nodesUnder(directory: string, cluster: string | null, levels = 2): NodeHere[] {
  const node = nodeSeenIn(directory, { cluster: cluster ?? DEFAULT_CLUSTER, id: 1 });
  if (node !== null) return [node];
  if (levels === 0) return [];
  return listDirectories(directory).flatMap((name) =>
    nodesUnder(join(directory, name), cluster, levels - 1),
  );
}

/** What a command needs to mean this directory: nothing where it would look anyway. */
function dataFlag({ cluster, id, directory }: NodeHere, machine: Machine): string {
  if (isUsualDirectory(machine, directory, cluster, id)) return "";
  return ` --data-dir ${shellQuote(directory, machine.platform)}`;
}

const COLUMNS: readonly Column<FileReport>[] = [
  left("FILE", ({ file }) => file),
  left("VERDICT", ({ verdict }) => verdict),
  left("ENTRIES", entriesOf),
];

function entriesOf({ firstIndex, lastIndex, entries }: FileReport): string {
  if (firstIndex === null || lastIndex === null || entries <= 0) return "-";
  return `${firstIndex} to ${lastIndex}`;
}

/** A heading, a table of files, one line for each file that is not whole, and the verdict; of a
 *  node that runs as far as it can be checked. `flag`: names its directory in commands. */
export function renderReport(
  { id, cluster, directory, held }: NodeHere,
  report: DirectoryReport,
  executable: string,
  flag = "",
): string {
  const { identity, isBackup, files, ok } = report;
  const runs = held === null ? "" : " runs";
  const isKnown = held !== null || identity !== null;
  const name = isKnown ? `node ${id} of cluster ${cluster}${runs}, ` : "";
  const head = `${isBackup ? "a backup, " : name}${directory}`;
  if (files.every(({ verdict }) => verdict === "in use" || verdict === "prepared"))
    return `${head}: not checked, as all of it is in use`;
  const reasons = files.flatMap(({ file, offset, reason }) => {
    const place = offset === null ? "" : ` at byte ${offset}`;
    return reason === null ? [] : `  ${file}${place}: ${reason}`;
  });
  if (files.some((file) => file.verdict === "prepared"))
    reasons.push("  prepared: room that was made ready for the next entries, still empty");
  const sound = held === null ? "sound" : "sound, as far as it is not in use";
  const hints = new Hints(executable, clusterFlag(cluster));
  const damaged = held === null ? damagedText(report, hints, flag) : damageIn(id, report, hints);
  return [head, renderTable(COLUMNS, files), ...reasons, ok ? sound : damaged].join("\n");
}

/** Of a node that runs. */
function damageIn(id: NodeId, { problem, files }: DirectoryReport, hints: Hints): string {
  if (problem === null && hasOnlyRepairableHeaders(files))
    return "damaged: the node checks its headers in rotation and will repair this one";
  return problem === null
    ? "damaged: another member's copy repairs these entries when they are read from the disk, " +
        `the newest ones after a restart: ${hints.command(`log --node ${id}`)}`
    : `damaged: no start takes this identity. The node writes it anew within seconds, or when it stops in order: ${hints.command(`stop ${id}`)}`;
}

function hasOnlyRepairableHeaders(files: readonly FileReport[]): boolean {
  return files.every((file) => file.verdict !== "damaged" || file.isHeaderRepairable === true);
}

/** What helps where a file of a backup is damaged: to copy it anew is no use, for the cluster may
 *  have let its entries go. */
export const BACKUP_MENDED =
  "put another copy of that file in its place, or begin a new backup in another directory";

/** Entries come back from another member's copy when they are read; without identity, hard state or
 *  a segment's head a node does not start. */
function damagedText(
  { identity, isBackup, files }: DirectoryReport,
  hints: Hints,
  flag: string,
): string {
  if (isBackup) return `damaged: ${BACKUP_MENDED}`;
  const id = identity?.id ?? "ID";
  const refused = files.some(
    ({ file, verdict, firstIndex, isHeaderRepairable }) =>
      verdict === "damaged" &&
      firstIndex === null &&
      file !== DAMAGE_FILE &&
      isHeaderRepairable !== true,
  );
  const up = hints.command(`up --id ${id}`, flag);
  if (hasOnlyRepairableHeaders(files))
    return `damaged: to repair the header from its copy, start the node:\n    ${up}`;
  const wipe = hints.command(`wipe ${id}`, flag);
  const replace = hints.command(`members replace ${id}`);
  return refused
    ? "damaged: this node does not start again with it. To let it back in empty: " +
        `${wipe}, ${up}, then on another node ${replace}`
    : "damaged: another member's copy repairs these entries when they are read: " +
        `${up}, then ${hints.command(`log --node ${id}`)}`;
}
