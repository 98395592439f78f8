/**
 * `raft recover` creates a new cluster from the log of a surviving node on this machine, after the
 * old cluster has permanently lost its quorum. Recovery can lose acknowledged entries, so the
 * command first shows the state of the remaining nodes and asks for confirmation.
 */

import { join } from "node:path";
import type { NodeId } from "../../base/types.ts";
import { diagnoseCluster } from "../../client/status/diagnostics.ts";
import type { ClusterStatus } from "../../client/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatCorruption } from "../../diagnostics/directory-errors.ts";
import {
  advice,
  formatDayAndTime,
  labeled,
  lines as joinLines,
  onHost,
} from "../../diagnostics/format.ts";
import { absolutePath } from "../../client/lookup/paths.ts";
import { OFF } from "../../client/lookup/variables.ts";
import { awaitedSuccessorOf } from "../../node/recovery/successors.ts";
import { systemEntropy } from "../../base/os/entropy.ts";
import { familyOf } from "../../base/hosts.ts";
import {
  connectedInterfaces,
  describeMissingNetwork,
  interfaceAddresses,
} from "../../base/os/host.ts";
import { openOfflineDisk, openRealDisk } from "../../base/os/real-disk.ts";
import { logIdOf } from "../../formats/cluster-id.ts";
import { successorStartIndex } from "../../formats/successor.ts";
import { compareLogs, isSurvivor, type LogEnd, reportsWithSameLog } from "../rules/checks.ts";
import { runRecovery } from "../rules/recover.ts";
import type {
  LogCorruption,
  RecoveryHost,
  RecoveryOptions,
  RecoveryRefusal,
  RemainingNodes,
  Survivor,
} from "../rules/types.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import { type Inspection, isIncomplete, type StoreInLog } from "../../storage/offline/inspect.ts";
import { LOG_LIMITS } from "../../storage/types.ts";
import { customFlag, FLAGS, booleanFlag } from "../../cli/args/options.ts";
import { stopNode } from "../../cli/cluster/stop-node.ts";
import { CLIENT_FLAGS, type CommandClient, withClient } from "../../cli/cluster/with-client.ts";
import { type CommandContext, formatRetryCommand, defineRaftCommand } from "../../cli/command.ts";
import { promptUser } from "../../cli/confirmation.ts";
import { CommandError, type ExitCode } from "../../cli/exit-codes.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import {
  listDefaultNodesChecked,
  findLocalNodes,
  filterRunningNodes,
} from "../../cli/host/local-nodes.ts";
import { tryInspect, readLocalNode } from "../../cli/host/node-data.ts";
import { checkDataFormat, nodeRunningError } from "../../cli/host/node-errors.ts";
import { checkNoRemoteHolder, lockDataDirectory } from "../../cli/host/node-locks.ts";
import { withCorruptionReport } from "../../cli/host/offline-log.ts";
import {
  listOtherCandidates,
  readChosenDirectory,
  unclearDirectoryError,
} from "./other-candidates.ts";
import { wrongClockError } from "./successor-clock.ts";
import { formatLostRetention, formatOnlyMember, formatSuccessorSteps } from "./successor-steps.ts";
import { formatIgnoredNeighbor } from "./neighbors.ts";
import { formatLostRevocations } from "../../cli/output/revocations.ts";
import { formatDiagnosticParagraphs } from "../../cli/output/status-table.ts";
import {
  withClearAdvice,
  formatComplete,
  formatIncompleteSummary,
  formatSnapshotStep,
  successorAdvice,
  formatLostCopies,
} from "../../cli/output/store-in-log.ts";

const SPLIT_BRAIN_WARNING =
  "If nodes of the original cluster start again and discover the recovered cluster, they stop voting and report any entries that the recovered cluster lacks. However, if a quorum of the original nodes elects a leader before discovering the recovered cluster, both clusters will accept writes (split brain).";

/** The declaration of `raft recover`. */
export const recoverCommand = defineRaftCommand({
  name: "recover",
  overview: [
    "Use this command only if you cannot bring back a quorum of voters. Run it on the machine of a surviving node, which becomes the only member of a new cluster. The command asks for confirmation. For the full procedure, see `raft help operations loss-of-quorum`.",
    SPLIT_BRAIN_WARNING,
    "Everything after the last entry in the surviving node's log is lost, and two programs could hold the same lock. These effects are the same as those of a restore, so read `raft help restore` first.",
  ],
  notes: [
    "The command changes nothing if the log is corrupt, or if this machine is disconnected from the other members' network, where they may still be running.",
  ],
  positionals: { usage: "", min: 0, max: 0 },
  args: {
    yes: FLAGS.yes,
    "discard-corrupt": booleanFlag(
      "Recover even if entries of the log are corrupt or missing, which are then permanently lost",
    ),
    "ignore-network": booleanFlag(
      "Recover even if this machine is not connected to the network of the other members",
    ),
    "ignore-clock": FLAGS["ignore-clock"],
    ...CLIENT_FLAGS,
    "data-dir": customFlag(
      "data-dir",
      "Data directory of the surviving node, or off for the default location",
      "the most up-to-date log among this machine's running nodes and those in the default location. If a stopped node elsewhere has a newer log, or could be meant instead, the command lists both and changes nothing",
    ),
  },
  commonOptions: ["yes", "data-dir", "cluster"],
  examples: [["recover", "Show the remaining nodes, and recover after confirmation"]],
  exitCodes: [4, 7, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const run = (commandClient: CommandClient): Promise<ExitCode> =>
      recoverCluster(commandClient, readChosenDirectory(args), args.isEnabled("yes"), context, {
        discardsCorrupt: args.isEnabled("discard-corrupt"),
        ignoresNetwork: args.isEnabled("ignore-network"),
        ignoresClock: args.isEnabled("ignore-clock"),
      });
    // The directory may belong to another cluster than the known nodes do, and the command must
    // notice if that cluster still runs.
    const acceptsAnyLog = args.text("data-dir") !== null;
    return withClient(args, context, run, { reportsLongWait: false, acceptsAnyLog });
  },
});

/**
 * Runs a recovery on this machine, and prints its outcome.
 *
 * @param dataDir - A path, `OFF` for the default location, or null to search this machine.
 * @param isConfirmed - True to skip the confirmation prompt.
 * @returns The exit code, which is 4 if the user declined.
 * @throws {CommandError} If the recovery is unnecessary, unsafe or impossible.
 */
export async function recoverCluster(
  commandClient: CommandClient,
  dataDir: string | null,
  isConfirmed: boolean,
  context: CommandContext,
  options: RecoveryOptions = {},
): Promise<ExitCode> {
  const { client, cluster, suggestions } = commandClient;
  const { terminal } = context;
  const host = createHost(commandClient, dataDir, isConfirmed, context);
  const outcome = await runRecovery(client, cluster, host, options);
  terminal.showProgress("");
  if (outcome.type === "declined") {
    terminal.printMessage("Nothing was changed.");
    return 4;
  }
  if (outcome.type !== "recovered") throw refusalError(outcome, commandClient, context);
  const { node } = outcome;
  // The printed options keep `--data-dir off`, which may have overridden another directory.
  const toStart = { ...node, dataDir: node.dataDir ?? dataDir };
  const lines = [
    formatRecovered(outcome.identity),
    ...formatComplete(outcome.stored),
    ...formatLostRevocations(outcome.identity.requiresKey, "this node's log", suggestions),
    ...formatLostRetention(node.directory, suggestions),
    ...formatSuccessorSteps(toStart, node.directory, context.executable),
  ];
  await terminal.writeOutput(`${lines.join("\n")}\n`);
  return 0;
}

/** Gives a recovery access to this machine's nodes, network and terminal. */
function createHost(
  commandClient: CommandClient,
  dataDir: string | null,
  isConfirmed: boolean,
  context: CommandContext,
): RecoveryHost<LocalNode> {
  const { cluster, suggestions } = commandClient;
  const { terminal, clock } = context;
  return {
    clock,
    entropy: systemEntropy,
    limits: LOG_LIMITS,
    hasKey: commandClient.keyPath !== null,
    findSurvivors: (status) => findSurvivors(cluster, dataDir, status, context),
    onNeighbor: (neighbor) => context.terminal.printMessage(formatIgnoredNeighbor(neighbor)),
    network: () => ({
      localAddresses: interfaceAddresses("both").map(({ address }) => address),
      connected: connectedInterfaces("both"),
    }),
    onVerifying(remaining) {
      for (const line of formatRemainingNodes(remaining, commandClient))
        terminal.printMessage(line);
      terminal.showProgress(`Checking the log of node ${remaining.best.node.id} for corruption...`);
    },
    async confirm(node, { stored, missingCopiesBefore, corruption }) {
      terminal.showProgress("");
      if (corruption !== null) {
        const consequences = formatDiscardAdvice(node, stored, corruption, suggestions);
        terminal.printMessage(
          labeled("warning", `${formatCorruptFiles(node, corruption)}\n${consequences}`),
        );
      }
      const warnings: string[] = [];
      if (stored !== null && isIncomplete(stored)) {
        const text = joinLines(
          formatIncompleteSummary(stored, `the log of node ${node.id}`),
          "To keep the state, restore a backup instead, or recover from another node, even one with an older log. `raft verify` checks whether a backup or a stopped node is complete.",
          successorAdvice(suggestions),
        );
        warnings.push(labeled("warning", text));
      }
      for (const warning of warnings) terminal.printMessage(warning);
      if (missingCopiesBefore !== null)
        terminal.printMessage(labeled("warning", formatLostCopies(missingCopiesBefore)));
      const prompt = `To recover, type the cluster name (${cluster}): `;
      return isConfirmed || (await promptUser(prompt, cluster, context)) === cluster;
    },
    async withStoppedNode(node, status, change) {
      context.signal.throwIfAborted();
      const stopOptions = { commandClient, status, localNodes: [node], context };
      if (node.state === "running here") await stopNode(node.id, false, stopOptions);
      await checkNoRemoteHolder([node.directory], "recover");
      const lock = lockDataDirectory(node.directory, clock);
      try {
        const disk = openRealDisk(node.directory, false);
        return withCorruptionReport(node.directory, () => change(disk));
      } finally {
        lock.release();
      }
    },
  };
}

/**
 * Returns the bootstrapped nodes of the cluster on this machine. If `dataDir` is null, the search
 * covers the default data directories and any directories that running nodes report.
 *
 * @throws {UsageError} If `dataDir` is null, and the user may mean a directory beyond that search.
 */
async function findSurvivors(
  cluster: string,
  dataDir: string | null,
  status: ClusterStatus | null,
  context: CommandContext,
): Promise<readonly Survivor<LocalNode>[]> {
  const { machine, executable } = context;
  const findRunningElsewhere = (defaultNodes: readonly LocalNode[]): readonly LocalNode[] => {
    const reportedDirectories = status?.reports.flatMap((report) => report.dataDir ?? []);
    const running = filterRunningNodes(findLocalNodes(machine, reportedDirectories), cluster);
    return running.filter(
      ({ directory }) => !defaultNodes.some((node) => node.directory === directory),
    );
  };
  const hasPath = dataDir !== null && dataDir !== OFF;
  const defaultNodes = hasPath ? [] : listDefaultNodesChecked(machine, cluster);
  const nodes = hasPath
    ? [readLocalNode(absolutePath(machine, dataDir), { cluster, id: 1 })]
    : [...defaultNodes, ...(dataDir === OFF ? [] : findRunningElsewhere(defaultNodes))];
  const named = nodes.flatMap((node) => (node?.cluster === cluster ? node : []));
  const directories = named.map(({ directory }) => directory);
  await checkNoRemoteHolder(directories, "recover");
  const survivors = named.flatMap((node) => {
    const data = tryInspect(node.directory);
    const identity = data?.identity ?? null;
    if (data === null || identity === null || identity.bootstrapRecord === null) return [];
    if (node.state === "running elsewhere") throw nodeRunningError("recover", node, executable);
    const disk = openOfflineDisk(node.directory);
    return { node, identity, data, disk, isRunning: node.state === "running here" };
  });
  if (survivors.length === 0)
    for (const { directory } of named)
      checkDataFormat(directory, `recover ${directory}`, executable);
  checkSameLog(survivors, cluster);
  if (dataDir === null) checkNoOtherCandidate(survivors, cluster, context);
  return survivors;
}

/**
 * Refuses to recover from the best of `survivors` if a recorded directory has a newer log, as it
 * does after a node has moved. An unrelated log counts only if that survivor is stopped, because a
 * running node shows which cluster the user means.
 *
 * @throws {UsageError} With a command for each candidate.
 */
function checkNoOtherCandidate(
  survivors: readonly Survivor<LocalNode>[],
  cluster: string,
  context: CommandContext,
): void {
  const [best] = survivors.toSorted((a, b) => compareLogs(a.data, b.data));
  const known = survivors.map(({ node }) => node.directory);
  const others = listOtherCandidates(context.machine, known, cluster, null).flatMap((node) => {
    const data = tryInspect(node.directory);
    const record = data?.identity?.bootstrapRecord ?? null;
    if (data === null || record === null || (data.lastIndex ?? 0) === 0) return [];
    if (best === undefined) return { node, data };
    const isSameLog = logIdOf(record) === logIdOf(best.identity.bootstrapRecord!);
    const couldBeMeant = isSameLog ? compareLogs(data, best.data) < 0 : !best.isRunning;
    return couldBeMeant ? { node, data } : [];
  });
  if (others.length === 0) return;
  const candidates = [...others, ...(best === undefined ? [] : [best])]
    .toSorted((a, b) => compareLogs(a.data, b.data))
    .map(({ node: { id, directory }, data }) => ({
      description: [
        `Node ${id} in ${directory}: ${formatLogState(data)}.`,
        ...formatLogOrigin(data),
      ].join(" "),
      cluster,
      dataDir: directory,
    }));
  throw unclearDirectoryError("recover from", candidates, context);
}

/**
 * Refuses to choose among the logs of unrelated clusters with the same name, because their terms
 * and indexes say nothing about which one the user wants.
 */
function checkSameLog(survivors: readonly Survivor<LocalNode>[], cluster: string): void {
  const logIds = survivors.map(
    ({ identity: { bootstrapRecord: record } }) => record && logIdOf(record),
  );
  if (new Set(logIds).size <= 1) return;
  const lines = [
    `cannot recover: this machine has data of different clusters that are named "${cluster}"`,
    ...survivors.map(
      ({ node, data }) => `Node ${node.id} in ${node.directory}: ${formatLogEnd(data)}.`,
    ),
    "Choose one with --data-dir DIR. To see a node's entries: raft log --offline DIR",
  ];
  throw new CommandError(lines.join("\n"), 8);
}

function formatLogEnd({ lastTerm, lastIndex }: LogEnd): string {
  return `last index ${lastIndex}, term ${lastTerm}`;
}

function formatLogState(data: Inspection): string {
  const used = data.lastUsedMs === null ? "" : `, last used ${formatDayAndTime(data.lastUsedMs)}`;
  return `${formatLogEnd(data)}${used}`;
}

/**
 * Returns the sentence that identifies a restored or recovered log, or none for any other log. Its
 * term and index jump at its first start, so it can look newer than a log with more entries.
 */
function formatLogOrigin({ identity }: Inspection): readonly string[] {
  const predecessor = identity?.bootstrapRecord?.predecessor ?? null;
  if (predecessor === null) return [];
  return [
    `This log was restored or recovered, and took the entries up to index ${predecessor.index} from its predecessor.`,
  ];
}

/** Explains why the recovery was refused, and what to do instead. */
function refusalError(
  refusal: RecoveryRefusal<LocalNode>,
  { cluster, suggestions }: CommandClient,
  context: CommandContext,
): CommandError {
  switch (refusal.type) {
    case "has leader": {
      const text = `there is nothing to recover: cluster "${cluster}" has a leader, node ${refusal.leaderId}`;
      const remedy = refusal.keyDiffers
        ? "This command cannot connect to that cluster. Give this machine the key file and the release that your cluster uses. To list the clusters:"
        : "If empty nodes have formed a second cluster, stop them first. To check:";
      return new CommandError(`${text}\n${advice(remedy, suggestions.command("clusters"))}`, 8);
    }
    case "no log": {
      const lines = [
        `cannot recover: no log of cluster "${cluster}" was found on this machine`,
        "Run this command on the machine of a surviving node. If its data is not in the default location, add --data-dir DIR.",
        advice("If you have only a backup, see:", `${context.executable} restore --help`),
      ];
      return new CommandError(lines.join("\n"), 2);
    }
    case "off network":
      return offNetworkError(refusal.hosts, refusal.addresses, cluster, context);
    case "has quorum": {
      const { reachableVoters, voters } = refusal.status;
      const lines = [
        `there is nothing to recover: ${reachableVoters} of ${voters} voters of cluster "${cluster}" are reachable, which is enough to elect a leader`,
        advice("To check whether they have elected one:", suggestions.command("status")),
        "If they remain without a leader, stop them and run this command again.",
      ];
      return new CommandError(lines.join("\n"), 8);
    }
    case "newer log": {
      const { newest } = refusal;
      const { node, data } = refusal.best;
      const lines = [
        `cannot recover from node ${node.id}: node ${newest.id} has a more up-to-date log`,
        `Node ${newest.id}: ${formatLogEnd(newest)}. Node ${node.id}: ${formatLogEnd(data)}.`,
        `Recover from node ${newest.id} instead, ${onHost(newest, false)}.`,
        `To recover from node ${node.id} anyway, and lose the entries that only node ${newest.id} has, stop node ${newest.id} and run this command again.`,
      ];
      return new CommandError(lines.join("\n"), 8);
    }
    case "wrong clock":
      return wrongClockError("recover", refusal.problem, cluster, context);
    case "corrupt":
      return corruptLogError(refusal.node, refusal.corruption, context);
    case "cannot open": {
      const { node, problem } = refusal;
      const reason =
        problem.problem === "refused"
          ? problem.reason
          : formatCorruption(node.directory, problem, problem.reason);
      return new CommandError(`cannot recover from node ${node.id}: ${reason}`, 7);
    }
  }
}

function offNetworkError(
  hosts: readonly string[],
  addresses: readonly string[],
  cluster: string,
  context: CommandContext,
): CommandError {
  const others = `the other members (${hosts.join(", ")})`;
  const problem =
    addresses.length === 0
      ? `${describeMissingNetwork(familyOf(hosts[0]!))}, so it cannot reach ${others}`
      : `this machine (${addresses.join(", ")}) is not on the same network as ${others}`;
  const lines = [
    `cannot recover: ${problem}`,
    "Nothing was changed. The other members may still be running. Recovering now would create a second cluster with the same name, and both could accept writes.",
    "Check this machine's cable or Wi-Fi. When it is connected again, its node rejoins the cluster by itself.",
    advice(
      "If you have confirmed that the other members are permanently lost:",
      formatRetryCommand(context, cluster, "--ignore-network"),
    ),
  ];
  return new CommandError(lines.join("\n"), 8);
}

function formatCorruptFiles({ id, directory }: LocalNode, { files }: LogCorruption): string {
  const findings = files.map(({ file, reason }) => `${join(directory, file)}: ${reason}`);
  return [`the log of node ${id} is corrupt`, ...findings].join("\n");
}

function corruptLogError(
  node: LocalNode,
  corruption: LogCorruption,
  { executable }: CommandContext,
): CommandError {
  const message = joinLines(
    `cannot recover: ${formatCorruptFiles(node, corruption)}`,
    !corruption.isRecoverable &&
      `Node ${node.id} cannot be used for recovery, because the corruption may hide where its log ends.`,
    advice(
      "Nothing was changed. Do not wipe anything, and recover from another node instead. If no other node has an intact log, see:",
      `${executable} help operations if-the-surviving-log-is-corrupt`,
    ),
  );
  return new CommandError(message, 7);
}

/** Explains what the recovered cluster loses with the corrupt entries, and how to remove them. */
function formatDiscardAdvice(
  { id }: LocalNode,
  stored: StoreInLog | null,
  { unreadable }: LogCorruption,
  suggestions: CommandSuggestions,
): string {
  const warning =
    "The recovered cluster will not have these entries. Other old nodes may have the only intact copies, so wipe those nodes only with --save-old.";
  if (unreadable === null) return warning;
  const { intactFrom, nextFileFrom } = unreadable;
  const isIncompleteFrom = (index: number): boolean =>
    stored !== null && isIncomplete({ ...stored, firstIndex: Math.max(stored.firstIndex, index) });
  const isLost = isIncompleteFrom(intactFrom);
  return joinLines(
    warning,
    advice(
      `No node can join the recovered cluster while its log has a corrupt part, because a joining node must copy the whole log. After you start node ${id}, delete all entries before index ${nextFileFrom}, including the intact ones:`,
      suggestions.command(`trim --before ${nextFileFrom}`),
    ),
    isLost &&
      withClearAdvice(
        "Without the corrupt entries, the log is incomplete for the key-value store, so no node can load the store. The trim is refused until you empty the store.",
        suggestions,
      ),
    !isLost &&
      isIncompleteFrom(nextFileFrom) &&
      `The trim is refused until you ${formatSnapshotStep(suggestions)}.`,
  );
}

/**
 * Formats the text before the confirmation prompt: the state of each node's log, and the risks of
 * recovering without the missing nodes.
 */
function formatRemainingNodes(
  { best, survivors, status }: RemainingNodes<LocalNode>,
  { cluster, suggestions }: CommandClient,
): readonly string[] {
  const localLines = survivors.flatMap(({ node: { id, directory }, data }) => [
    `  Node ${id} (on this machine): ${formatLogState(data)}`,
    `    Directory: ${directory}`,
    ...formatLogOrigin(data).map((sentence) => `    ${sentence}`),
  ]);
  const isLocal = (id: NodeId): boolean => isSurvivor(id, survivors);
  const remoteLines = reportsWithSameLog(status, best.identity)
    .filter(({ id }) => !isLocal(id))
    .map(
      (report) => `  Node ${report.id} (running ${onHost(report, false)}): ${formatLogEnd(report)}`,
    );
  const unreachable = (status === null ? [] : diagnoseCluster(status)).flatMap((diagnostic) => {
    if (diagnostic.type !== "unreachable") return [];
    const peers = diagnostic.peers.filter(({ id }) => !isLocal(id));
    return peers.length === 0 ? [] : { ...diagnostic, peers };
  });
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

function formatRecovered(identity: Identity): string {
  const predecessor = identity.bootstrapRecord!.predecessor!;
  return `Recovered the log up to index ${predecessor.index}. ${formatOnlyMember(identity)} New entries start at index ${successorStartIndex(predecessor)}.`;
}
