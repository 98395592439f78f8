/**
 * `raft recover` creates a new cluster from the log of a surviving node on this machine, after the
 * old cluster has permanently lost its quorum. Recovery can lose acknowledged entries, so the
 * command first shows the state of the remaining nodes and asks for confirmation.
 */

import { join } from "node:path";
import { type Address, isLoopback, parseAddress } from "../../base/hosts.ts";
import type { LogIndex, NodeId } from "../../base/types.ts";
import { RaftError } from "../../client/errors.ts";
import { diagnoseCluster } from "../../client/status-diagnostics.ts";
import type { ClusterStatus } from "../../client/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatCorruption, isOnAnotherMachine } from "../../diagnostics/directory-errors.ts";
import {
  advice,
  formatDayAndTime,
  labeled,
  lines as joinLines,
  onHost,
  shellQuote,
  shortId,
} from "../../diagnostics/format.ts";
import { absolutePath } from "../../lookup/paths.ts";
import { awaitedSuccessorOf } from "../../node/bootstrap/successors.ts";
import { randomId, systemEntropy } from "../../os/entropy.ts";
import { connectedInterfaces, ipv4Interfaces } from "../../os/host.ts";
import { openRealDisk } from "../../os/real-disk.ts";
import type { NodeReport } from "../../protocol/status-report.ts";
import { majorityOf } from "../../raft/membership.ts";
import { clusterIdOf, logIdOf } from "../../protocol/cluster-id.ts";
import { successorStartIndex } from "../../protocol/successor.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import {
  type Inspection,
  inspectStateMachines,
  type StoredStateMachines,
} from "../../storage/offline/inspect.ts";
import { recover } from "../../storage/offline/restore.ts";
import { verifyDirectory } from "../../storage/offline/verify.ts";
import { customFlag, FLAGS } from "../args/options.ts";
import { stopNode } from "../cluster/stop-node.ts";
import { CLIENT_FLAGS, type CommandClient, withClient } from "../cluster/with-client.ts";
import { type CommandContext, type RaftCommand, formatCommandLine } from "../command.ts";
import { promptUser } from "../confirmation.ts";
import { CommandError, type ExitCode } from "../exit-codes.ts";
import { successorNotes } from "../help/successor-notes.ts";
import {
  tryInspect,
  lockDataDirectory,
  type LocalNode,
  listDefaultNodesChecked,
  findLocalNodes,
  filterRunningNodes,
  readLocalNode,
  nodeRunningError,
} from "../host/local-nodes.ts";
import { withCorruptionReport } from "../host/offline-log.ts";
import { checkSuccessorClock } from "../host/successor-clock.ts";
import { formatDiagnosticParagraphs } from "../output/status-table.ts";
import {
  deleteAdvice,
  formatComplete,
  formatIncomplete,
  formatStateMachineNames,
  incompleteRows,
  successorAdvice,
} from "../output/stored-state-machines.ts";

const SPLIT_BRAIN_WARNING =
  "If nodes of the original cluster start again and discover the recovered cluster, they stop voting and report any entries that the recovered cluster lacks. However, if a quorum of the original nodes elects a leader before discovering the recovered cluster, both clusters will accept writes (split brain).";

/** The declaration of `raft recover`. */
export const recoverCommand: RaftCommand = {
  name: "recover",
  summary:
    "Create a new cluster from a surviving node after permanent loss of quorum (may lose acknowledged entries)",
  notes: [
    "Use this command only if you cannot bring back a quorum of voters. Run it on the machine of a surviving node. It shows the state of the remaining nodes and asks for confirmation.",
    "The surviving node becomes the only member of a new cluster, and keeps its data directory and all of its entries. If this machine has several nodes, raft chooses the one with the most up-to-date log.",
    "After the recovery, start the surviving node with `raft up`, then add other nodes with `raft members add`. For the full procedure, see `raft help operations`.",
    "If this machine is not connected to the other members' network, they may seem lost although they are still running. `raft recover` therefore fails in that case, even with --yes. To skip this check, add --ignore-network.",
    "The command first checks the surviving node's entire log. If it finds corrupt entries, it stops without changing anything. To recover anyway and lose the corrupt entries, add --discard-corrupt.",
    SPLIT_BRAIN_WARNING,
    ...successorNotes("recovered", "the surviving node's log"),
  ],
  positionals: { usage: "", min: 0, max: 0 },
  args: {
    yes: FLAGS.yes,
    "discard-corrupt": FLAGS["discard-corrupt"],
    "ignore-network": FLAGS["ignore-network"],
    "ignore-clock": FLAGS["ignore-clock"],
    ...CLIENT_FLAGS,
    "data-dir": customFlag(
      "data-dir",
      "Data directory of the surviving node",
      "the directory of the node on this machine that has the most up-to-date log",
    ),
  },
  examples: [
    ["recover", "Show the remaining nodes, and recover after confirmation"],
    ["recover --data-dir DIR", "Recover from the node whose data directory is DIR"],
  ],
  exitCodes: [4, 7, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const run = (commandClient: CommandClient): Promise<ExitCode> =>
      recoverCluster(commandClient, args.text("data-dir"), args.isEnabled("yes"), context, {
        discardsCorrupt: args.isEnabled("discard-corrupt"),
        ignoresNetwork: args.isEnabled("ignore-network"),
        ignoresClock: args.isEnabled("ignore-clock"),
      });
    // The directory may belong to another cluster than the known nodes do, and the command must
    // notice if that cluster still runs.
    const acceptsAnyLog = args.text("data-dir") !== null;
    return withClient(args, context, run, { reportsLongWait: false, acceptsAnyLog });
  },
};

/** A node on this machine that has a log of the cluster, and could be used for the recovery. */
interface Survivor {
  readonly node: LocalNode;
  readonly identity: Identity;
  readonly data: Inspection;
}

/**
 * Checks that a recovery is needed, asks for confirmation, and creates a new cluster from the most
 * up-to-date log on this machine.
 *
 * @param dataDir - The value of `--data-dir`, or null to search this machine.
 * @param isConfirmed - True to skip the confirmation prompt.
 * @returns The exit code, which is 4 if the user declined.
 * @throws {CommandError} If the recovery is unnecessary, unsafe or impossible.
 */
export async function recoverCluster(
  commandClient: CommandClient,
  dataDir: string | null,
  isConfirmed: boolean,
  context: CommandContext,
  { discardsCorrupt = false, ignoresNetwork = false, ignoresClock = false } = {},
): Promise<ExitCode> {
  const { cluster, suggestions } = commandClient;
  const { terminal, executable, clock } = context;
  let status = await fetchLeaderlessStatus(commandClient);
  const survivors = findSurvivors(cluster, dataDir, status, context);
  const [best] = survivors;
  if (best === undefined) {
    const lines = [
      `cannot recover: no log of cluster "${cluster}" was found on this machine`,
      "Run this command on the machine of a surviving node. If its data is not in the default location, add --data-dir DIR.",
      advice("If you have only a backup, see:", `${executable} restore --help`),
    ];
    throw new CommandError(lines.join("\n"), 2);
  }
  const { node, identity, data } = best;
  const startAdvice = advice("To start the node:", suggestions.up(node));
  // If the node was already recovered and has not run since, only repeat the result. Recovering a
  // second time would create yet another cluster.
  const { bootstrapRecord } = identity;
  const isInitialMember = bootstrapRecord?.initialMembers.some(
    (member) => member.incarnation === identity.incarnation,
  );
  if (isInitialMember === true && bootstrapRecord?.predecessor?.index === data.lastIndex) {
    await terminal.writeOutput(`${formatRecovered(identity)}\n${startAdvice}\n`);
    return 0;
  }
  if (!ignoresNetwork) checkNetwork(survivors, status, context);
  checkRecoveryIsNeeded(best, status, commandClient);
  if (!ignoresClock) checkSuccessorClock("recover", node.directory, context);
  for (const line of formatRemainingNodes(best, survivors, status, commandClient))
    terminal.printMessage(line);
  const stored = inspectStateMachines(node.directory);
  const intactFrom = checkCorruption(node, stored, discardsCorrupt, commandClient, context);
  const warnings = formatIncomplete(stored, `the log of node ${node.id}`, (rows) => [
    "To keep the state, restore a backup instead, or recover from another node, even one with an older log. `raft verify` shows the state machines of a backup or a stopped node.",
    successorAdvice(rows, suggestions),
  ]);
  for (const warning of warnings) terminal.printMessage(warning);
  if (!isConfirmed) {
    const answer = await promptUser(`To recover, type the cluster name (${cluster}): `, context);
    if (answer !== cluster) {
      terminal.printMessage("Nothing was changed.");
      return 4;
    }
  }
  // Repeat the checks, because the user may have taken minutes to confirm.
  status = await fetchLeaderlessStatus(commandClient);
  context.signal.throwIfAborted();
  if (!ignoresNetwork) checkNetwork(survivors, status, context);
  checkRecoveryIsNeeded(best, status, commandClient);
  const stopOptions = { commandClient, status, localNodes: [node], context };
  if (node.lock !== null) await stopNode(node.id, false, stopOptions);
  const lock = lockDataDirectory(node.directory, clock);
  try {
    const creation = { incarnation: randomId(systemEntropy), nowMs: clock.wallMs() };
    const disk = openRealDisk(node.directory, false);
    const result = withCorruptionReport(node.directory, () => recover(disk, identity, creation));
    if ("ok" in result) {
      const problem =
        result.problem === "refused"
          ? result.reason
          : formatCorruption(node.directory, result, result.reason);
      throw new CommandError(`cannot recover from node ${node.id}: ${problem}`, 7);
    }
    const usable = stored && { ...stored, firstIndex: Math.max(stored.firstIndex, intactFrom) };
    const lines = [formatRecovered(result), ...formatComplete(usable), startAdvice];
    await terminal.writeOutput(`${lines.join("\n")}\n`);
    return 0;
  } finally {
    lock.release();
  }
}

/**
 * Returns the nodes on this machine that have a log of the cluster, with the most up-to-date log
 * first. If `dataDir` is null, the search covers the default data directories and any directories
 * that running nodes report.
 */
function findSurvivors(
  cluster: string,
  dataDir: string | null,
  status: ClusterStatus | null,
  { machine, executable }: CommandContext,
): readonly Survivor[] {
  const findRunningElsewhere = (defaultNodes: readonly LocalNode[]): readonly LocalNode[] => {
    const reportedDirectories = status?.reports.flatMap((report) => report.dataDir ?? []);
    const running = filterRunningNodes(findLocalNodes(machine, reportedDirectories), cluster);
    return running.filter(
      ({ directory }) => !defaultNodes.some((node) => node.directory === directory),
    );
  };
  const defaultNodes = dataDir === null ? listDefaultNodesChecked(machine, cluster) : [];
  const nodes =
    dataDir === null
      ? [...defaultNodes, ...findRunningElsewhere(defaultNodes)]
      : [readLocalNode(absolutePath(machine, dataDir), { cluster, id: 1 })];
  const survivors = nodes.flatMap((node) => {
    if (node === null || node.cluster !== cluster) return [];
    const data = tryInspect(node.directory);
    const identity = data?.identity ?? null;
    if (data === null || identity === null || identity.bootstrapRecord === null) return [];
    const holder = node.lock?.holder ?? null;
    if (holder !== null && isOnAnotherMachine(holder))
      throw nodeRunningError("recover", node, executable);
    return (data.lastIndex ?? 0) === 0 ? [] : { node, identity, data };
  });
  return survivors.toSorted((a, b) => compareLogs(a.data, b.data));
}

type LogEnd = Pick<Inspection, "lastTerm" | "lastIndex">;

/** Compares two logs as voters do (§5.4.1), so that the more up-to-date log sorts first. */
function compareLogs(a: LogEnd, b: LogEnd): number {
  return (b.lastTerm ?? 0) - (a.lastTerm ?? 0) || (b.lastIndex ?? 0) - (a.lastIndex ?? 0);
}

function formatLogEnd({ lastTerm, lastIndex }: LogEnd): string {
  return `last index ${lastIndex}, term ${lastTerm}`;
}

/**
 * Returns the status of a cluster that has no leader, or null if no node responds.
 *
 * @throws {CommandError} If any cluster with this name has a leader. That includes a new cluster
 *   that another user has just recovered.
 */
async function fetchLeaderlessStatus({
  client,
  cluster,
}: CommandClient): Promise<ClusterStatus | null> {
  const discovered = await client.clusters();
  const [leader] = discovered.flatMap((candidate) =>
    candidate.cluster === cluster ? (candidate.leader ?? []) : [],
  );
  if (leader !== undefined) {
    const text = `there is nothing to recover: cluster "${cluster}" has a leader, node ${leader.id}`;
    throw new CommandError(text, 8);
  }
  return client.status().catch((error: unknown) => {
    if (error instanceof RaftError) return null;
    throw error;
  });
}

/** Throws a CommandError if the other members may be unreachable only because this machine is not
 *  connected to their network. */
function checkNetwork(
  survivors: readonly Survivor[],
  status: ClusterStatus | null,
  context: CommandContext,
): void {
  const localAddresses = ipv4Interfaces().map(({ address }) => address);
  const isRemote = ({ host }: Address): boolean =>
    !isLoopback(host) && !localAddresses.includes(host);
  const responders = (status?.reports ?? []).filter(({ id }) => !isSurvivor(id, survivors));
  if (responders.some(({ address }) => isRemote(address))) return;
  const known = [
    ...Object.entries(survivors[0]?.identity.addresses ?? {}).map(([id, text]) => ({
      id: Number(id),
      address: parseAddress(text),
    })),
    ...(status?.nodes ?? []),
  ];
  const hosts = known.flatMap(({ id, address }) =>
    address !== null && isRemote(address) && !isSurvivor(id, survivors) ? address.host : [],
  );
  const interfaces = connectedInterfaces();
  const isOnLink = (host: string): boolean =>
    interfaces.some(({ address, netmask }) => isSameSubnet(host, address, netmask));
  if (hosts.length === 0 || hosts.some(isOnLink)) return;
  const others = `the other members (${[...new Set(hosts)].join(", ")})`;
  const addresses = interfaces.map(({ address }) => address).join(", ");
  const problem =
    interfaces.length === 0
      ? `this machine has no network connection, so it cannot reach ${others}`
      : `this machine (${addresses}) is not on the same network as ${others}`;
  const lines = [
    `cannot recover: ${problem}`,
    "Nothing was changed. The other members may still be running. Recovering now would create a second cluster with the same name, and clients would refuse to use either one.",
    "Check this machine's cable or Wi-Fi. When it is connected again, its node rejoins the cluster by itself.",
    advice(
      "If you have confirmed that the other members are permanently lost:",
      `${formatCommandLine(context)} --ignore-network`,
    ),
  ];
  throw new CommandError(lines.join("\n"), 8);
}

function isSurvivor(id: NodeId, survivors: readonly Survivor[]): boolean {
  return survivors.some(({ node }) => node.id === id);
}

/** Reports whether two IPv4 addresses are in the same subnet. */
function isSameSubnet(first: string, second: string, netmask: string): boolean {
  const mask = netmask.split(".").map(Number);
  const subnetOf = (address: string): string =>
    address
      .split(".")
      .map((octet, index) => Number(octet) & (mask[index] ?? 0))
      .join(".");
  return subnetOf(first) === subnetOf(second);
}

/**
 * Rejects a recovery that is unnecessary or would lose entries needlessly. There are two cases:
 *
 * - A quorum of voters is reachable, so they will eventually elect a leader. The exception is when
 *   they have stopped voting because of a successor cluster, which the user may consider a mistake.
 * - Another reachable node has a more up-to-date log, even if that node cannot vote.
 *
 * @throws {CommandError} In either case (exit code 8).
 */
function checkRecoveryIsNeeded(
  { node, identity, data }: Survivor,
  status: ClusterStatus | null,
  { cluster, suggestions }: CommandClient,
): void {
  if (status === null) return;
  const { reachableVoters, voters } = status;
  if (
    awaitedSuccessorOf(identity.successors) === undefined &&
    reachableVoters >= majorityOf(voters)
  ) {
    const lines = [
      `there is nothing to recover: ${reachableVoters} of ${voters} voters of cluster "${cluster}" are reachable, which is enough to elect a leader`,
      advice("To check whether they have elected one:", suggestions.command("status")),
      "If they remain without a leader, stop them and run this command again.",
    ];
    throw new CommandError(lines.join("\n"), 8);
  }
  const [newest] = reportsWithSameLog(status, identity).toSorted(compareLogs);
  if (newest === undefined || compareLogs(newest, data) >= 0) return;
  const lines = [
    `cannot recover from node ${node.id}: node ${newest.id} has a more up-to-date log`,
    `Node ${newest.id}: ${formatLogEnd(newest)}. Node ${node.id}: ${formatLogEnd(data)}.`,
    advice(
      `To recover from node ${newest.id}, run this ${onHost(newest, false)}:`,
      suggestions.recover(newest),
    ),
    `To recover from node ${node.id} anyway, and lose the entries that only node ${newest.id} has, stop node ${newest.id} and run this command again.`,
  ];
  throw new CommandError(lines.join("\n"), 8);
}

/**
 * Verifies the surviving node's entire log, of which a starting node reads only the end.
 *
 * Corruption must be found before the recovery, because the new cluster cannot repair its log from
 * nodes of the old cluster. Those nodes also compare only the ends of the logs before they advise a
 * wipe, so the user could delete the last intact copy.
 *
 * @returns The index after the last corrupt entry, or 0 if the log is intact.
 * @throws {CommandError} If the log is corrupt and the user has not accepted the loss, or if the
 *   corruption prevents a recovery (exit code 7).
 */
function checkCorruption(
  node: LocalNode,
  stored: StoredStateMachines | null,
  discardsCorrupt: boolean,
  { suggestions }: CommandClient,
  context: CommandContext,
): LogIndex {
  const { terminal, executable } = context;
  terminal.showProgress(`Checking the log of node ${node.id} for corruption...`);
  const { files } = verifyDirectory(node.directory, node.lock !== null);
  terminal.showProgress("");
  const corruptFiles = files.filter(({ state }) => state === "corrupt");
  const last = corruptFiles.at(-1);
  if (last === undefined) return 0;
  // Recovery is impossible if a segment header or the newest segment is corrupt, because the end of
  // the log is then unknown.
  const newest = files.findLast(({ state, entries }) => state === "in use" || entries > 0);
  const isRecoverable =
    last !== newest && corruptFiles.every(({ lastIndex }) => lastIndex !== null);
  const findings = corruptFiles.map(
    ({ file, reason }) => `${join(node.directory, file)}: ${reason}`,
  );
  const corruption = [`the log of node ${node.id} is corrupt`, ...findings].join("\n");
  const nextFileFrom = (last.lastIndex ?? 0) + 1;
  const intactFrom = last.corruptRange === undefined ? nextFileFrom : last.corruptRange.to + 1;
  const consequences = formatDiscardAdvice(node, stored, intactFrom, nextFileFrom, suggestions);
  if (isRecoverable && discardsCorrupt) {
    terminal.printMessage(labeled("warning", `${corruption}\n${consequences}`));
    return intactFrom;
  }
  const directory = shellQuote(node.directory);
  const alternatives = isRecoverable
    ? [
        advice(
          "Alternatively, start this node and another surviving node. They repair each other's logs, even without a quorum. Try the recovery again when the following command finds no corruption:",
          `${executable} verify ${directory}`,
        ),
        advice(
          "If this is the only copy of the log, you can recover without the corrupt entries:",
          `${formatCommandLine(context)} --discard-corrupt`,
        ),
        consequences,
      ]
    : [
        advice(
          `Node ${node.id} cannot be used for recovery, because the corruption may hide where its log ends. To read its intact entries, stop the node and run:`,
          `${executable} log --offline ${directory}`,
        ),
        "To read the entries after the corrupt ones, add --from INDEX.",
      ];
  const lines = [
    `cannot recover: ${corruption}`,
    advice(
      "Nothing was changed. If another node still has its data, do not wipe anything, and recover from that node instead. Run this on its machine:",
      suggestions.command("recover", " --data-dir DIR"),
    ),
    ...alternatives,
  ];
  throw new CommandError(lines.join("\n"), 7);
}

/**
 * Explains what the recovered cluster loses with the corrupt entries, and how to remove them.
 *
 * @param intactFrom - The index after the last corrupt entry.
 * @param nextFileFrom - The first index after the file that contains that entry.
 */
function formatDiscardAdvice(
  { id }: LocalNode,
  stored: StoredStateMachines | null,
  intactFrom: LogIndex,
  nextFileFrom: LogIndex,
  suggestions: CommandSuggestions,
): string {
  const lost = incompleteRows(
    stored && { ...stored, firstIndex: Math.max(stored.firstIndex, intactFrom) },
  );
  const blocking = incompleteRows(stored && { ...stored, firstIndex: nextFileFrom }).filter(
    (row) => !lost.includes(row),
  );
  return joinLines(
    "The recovered cluster will not have the corrupt entries. Other old nodes may have the only intact copies, so copy their data directories before you wipe those nodes.",
    advice(
      `No node can join the recovered cluster while its log has a corrupt part, because a joining node must copy the whole log. After you start node ${id}, delete all entries before index ${nextFileFrom}, including the intact ones:`,
      suggestions.command(`trim --before ${nextFileFrom}`),
    ),
    lost.length > 0 &&
      deleteAdvice(
        `Without the corrupt entries, the log is incomplete for ${formatStateMachineNames(lost)}, so no replica can start. The trim is refused until you give up that state:`,
        lost,
        suggestions,
      ),
    blocking.length > 0 &&
      `The trim is refused until you start a replica of ${formatStateMachineNames(blocking)} and call snapshot() on it.`,
  );
}

/**
 * Returns the reports of the reachable nodes that have a copy of this node's log. That includes
 * nodes of a cluster that was restored or recovered from the log, whose terms are higher.
 */
function reportsWithSameLog(
  status: ClusterStatus | null,
  { bootstrapRecord }: Identity,
): readonly NodeReport[] {
  const logId = bootstrapRecord === null ? null : logIdOf(bootstrapRecord);
  return (status?.reports ?? []).filter(
    ({ clusterId, predecessor, lastIndex }) =>
      (predecessor?.clusterId ?? clusterId) === logId && lastIndex > 0,
  );
}

/**
 * Formats the text before the confirmation prompt: the state of each node's log, and the risks of
 * recovering without the missing nodes.
 */
function formatRemainingNodes(
  best: Survivor,
  survivors: readonly Survivor[],
  status: ClusterStatus | null,
  { cluster, suggestions }: CommandClient,
): readonly string[] {
  const localLines = survivors.map(({ node: { id }, data }) => {
    const used = data.lastUsedMs === null ? "" : `, last used ${formatDayAndTime(data.lastUsedMs)}`;
    return `  Node ${id} (on this machine): ${formatLogEnd(data)}${used}`;
  });
  const isLocal = (id: NodeId): boolean => isSurvivor(id, survivors);
  const remoteLines = reportsWithSameLog(status, best.identity)
    .filter(({ id }) => !isLocal(id))
    .map(
      (report) => `  Node ${report.id} (running ${onHost(report, false)}): ${formatLogEnd(report)}`,
    );
  const unreachable = (status === null ? [] : diagnoseCluster(status)).filter(
    (diagnostic) => diagnostic.type === "unreachable" && !isLocal(diagnostic.peer.id),
  );
  return [
    `Cluster "${cluster}" has no leader as seen from this machine. State of its nodes:`,
    ...localLines,
    ...remoteLines,
    ...(status === null ? [] : formatDiagnosticParagraphs(unreachable, status, suggestions)),
    "If you can start enough voters to form a quorum, start them instead of recovering, because recovery can lose entries.",
    "Nodes that do not respond may still be running, cut off by a failed switch or a firewall. Check their machines before you recover.",
    ...(awaitedSuccessorOf(best.identity.successors) === undefined
      ? []
      : [
          advice(
            "These nodes stopped voting because a restored or recovered cluster replaced theirs. If that cluster has been deleted, run this instead:",
            suggestions.command("resume"),
          ),
        ]),
    `Recovery makes node ${best.node.id} the only member of a new cluster. Any acknowledged entries that are not in its log will be lost.`,
    SPLIT_BRAIN_WARNING,
  ];
}

function formatRecovered({ cluster, id, bootstrapRecord }: Identity): string {
  const clusterId = bootstrapRecord === null ? "" : shortId(clusterIdOf(bootstrapRecord));
  const predecessor = bootstrapRecord!.predecessor!;
  return `Recovered the log up to index ${predecessor.index}. Node ${id} is the only member of the new cluster "${cluster}" (ID ${clusterId}). New entries start at index ${successorStartIndex(predecessor)}.`;
}
