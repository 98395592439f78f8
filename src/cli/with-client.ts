/** A client for the length of one command, and its failures in a person's words. */

import { formatList, formatNodes } from "../base/lists.ts";
import { parseTimeout } from "../base/text.ts";
import type { NodeId } from "../base/types.ts";
import { RaftClient } from "../client/client.ts";
import { RaftError, isClusterReplaced } from "../client/errors.ts";
import { MIN_DISCOVERY_MS } from "../client/failures.ts";
import { failureJson } from "../client/json.ts";
import { statusFacts } from "../client/status.ts";
import type { DiscoveredCluster, UnreachableDetails } from "../client/types.ts";
import type { Hints } from "../diagnostics/command-suggestions.ts";
import { commandVoice, type Fact, sentenceOf } from "../diagnostics/diagnostics.ts";
import {
  advice,
  asParagraph,
  dayAndTime,
  entriesText,
  firstFew,
  shellQuote,
} from "../diagnostics/format.ts";
import { DEFAULT_TIMINGS, timingFlags } from "../node/types.ts";
import { sleep } from "../os/clock.ts";
import { userAtHost } from "../os/host.ts";
import type { ArgumentReader } from "./args/argument-reader.ts";
import { CLIENT_TIMEOUT_MS, DEFAULT_CLUSTER, pickFlags, LOCAL_CLUSTER } from "./args/options.ts";
import { parsePeers } from "./args/values.ts";
import { inheritedClusterId } from "./cluster/inherited-cluster.ts";
import { readTarget, type ClusterTarget } from "./cluster/target.ts";
import type { CommandContext } from "./command.ts";
import { CommandError, type ExitCode, exitCodeOf } from "./exit-codes.ts";
import {
  tryInspect,
  readInitialVoters,
  type NodeHere,
  findLocalNodes,
  listDefaultNodes,
  savedPeerAddresses,
  describeSuspendedNodes,
} from "./host/local-nodes.ts";
import { formatClientError, formatErrorSummary } from "./output/client-errors.ts";
import { factLines, togetherHints } from "./output/status-table.ts";

/** What may be amiss besides is told by `raft status`. */
const WHY_LEADERLESS: ReadonlySet<Fact["type"]> = new Set([
  "not founded",
  "other founders",
  "silent",
  "successor missing",
]);

/** Whoever waits for longer is told for whom. */
const LONG_MS = 1_200;

/** The flags of every command that asks a cluster. */
export const CLIENT_FLAGS = pickFlags("cluster", "key-file", "verbose", "peers", "timeout");

export interface ClientSession {
  readonly client: RaftClient;
  readonly cluster: string;
  /** Whether the cluster has a key. */
  readonly auth: "open" | "key";
  /** The key file in use; null for an open cluster. */
  readonly keyPath: string | null;
  readonly hints: Hints;
  /** How long one call may take. */
  readonly timeoutMs: number;
  /** True when --timeout or RAFT_TIMEOUT was given. */
  readonly timeoutGiven: boolean;
  /** A failure of the cluster as the CommandError that ends the command; anything else as it is.
   *  `isAdvised` false: without advice, which would be about one of several calls. */
  readonly explain: (error: unknown, isAdvised?: boolean) => unknown;
}

/** What is special about a command. */
interface ClientUse {
  readonly usualTimeoutMs?: number;
  /** The node that it is about, for hints. */
  readonly wanted?: NodeId | null;
  /** It is about whatever is heard: several clusters may run here. */
  readonly ofAllClusters?: boolean;
  /** The clusters to choose from if neither a flag nor a key file names one. */
  readonly running?: readonly string[] | undefined;
  /** A person waits for the answer, and is told for whom when that takes long. */
  readonly saysWait?: boolean;
  /** The ID of the only cluster that the client may use. By default it is that of an enclosing
   *  `raft lock`, `once` or `consume`, or else that of the first cluster that responds. */
  readonly clusterId?: string | undefined;
}

/** Opens a client as the flags say, lets `use` work with it, closes it. A failure of the cluster
 *  becomes a CommandError. */
export async function withClient<Code extends number = ExitCode>(
  args: ArgumentReader,
  context: CommandContext,
  use: (session: ClientSession) => Promise<Code>,
  {
    usualTimeoutMs = CLIENT_TIMEOUT_MS,
    wanted = null,
    ofAllClusters = false,
    running,
    saysWait = !ofAllClusters,
    clusterId,
  }: ClientUse = {},
): Promise<Code> {
  const timeoutMs = args.read("timeout", parseTimeout, usualTimeoutMs);
  const peers = args.read("peers", parsePeers, []);
  const multicastPort = args.multicastPort();
  const target = readTarget(
    args,
    context,
    running ?? (ofAllClusters ? [] : undefined),
    ofAllClusters,
  );
  const { cluster, key, keyPath } = target;
  const client = await RaftClient.connect({
    key,
    reloadKey: target.reloadKey,
    clusterId: clusterId ?? inheritedClusterId(cluster, context.machine.environment),
    peers,
    knownAddresses: savedPeerAddresses(
      listDefaultNodes(context.machine),
      ofAllClusters ? null : cluster,
    ),
    timeoutMs,
    multicastPort,
    loopbackOnly: args.loopbackOnly(),
    userHost: userAtHost(),
  });
  const hints = target.hints.with({
    timingFlags: () => timingFlags(client.timings ?? DEFAULT_TIMINGS),
  });
  const explain = (error: unknown, isAdvised = true): unknown =>
    explained(error, context, { ...target, hints }, wanted, isAdvised);
  const timeoutGiven = args.text("timeout") !== null;
  const endWait = saysWait ? tellLongWait(client, wanted, hints, context) : () => {};
  try {
    const { auth } = key;
    return await use({ client, cluster, auth, keyPath, hints, timeoutMs, timeoutGiven, explain });
  } catch (error) {
    throw explain(error);
  } finally {
    endWait();
    await client.close();
  }
}

/** Says once for whom a command waits, when it has to wait; the returned function ends that. */
function tellLongWait(
  client: RaftClient,
  wanted: NodeId | null,
  hints: Hints,
  { clock, terminal }: CommandContext,
): () => void {
  if (!terminal.talkIsTerminal) return () => {};
  const startedMs = clock.monotonicMs();
  const over = new AbortController();
  const tell = async (): Promise<void> => {
    await sleep(clock, LONG_MS, over.signal);
    if (over.signal.aborted) return;
    const whom = await client.diagnoseDelay(wanted, clock.monotonicMs() - startedMs);
    if (whom === null) return tell();
    if (!over.signal.aborted)
      terminal.say(asParagraph(`still waiting: ${formatErrorSummary(whom, hints)}`));
  };
  void tell();
  return () => over.abort();
}

function explained(
  error: unknown,
  context: CommandContext,
  { cluster, hints }: ClusterTarget,
  wanted: NodeId | null,
  isAdvised: boolean,
): unknown {
  if (!(error instanceof RaftError)) return error;
  const told = (text: string): CommandError =>
    new CommandError(text, exitCodeOf(error), failureJson(error));

  const near = findLocalNodes(context.machine);
  const text = isAdvised ? formatClientError(error, hints) : formatErrorSummary(error, hints);
  if (error.code === "UNREACHABLE") {
    const nobody = error.details;
    const here = localNodes(nodesMeant(near, nobody.cluster), hints);
    return told(`${text}\n${nobodyAnswersText(nobody, here, context.argv, hints)}`);
  }
  const lines = [text];
  if (isClusterReplaced(error) && inheritedClusterId(cluster, context.machine.environment))
    lines.push(
      "This command inherited the old cluster ID from an enclosing 'raft lock', 'raft once' or 'raft consume', through RAFT_CLUSTER_ID. Restart that outer command.",
    );
  if (error.isRetryable) {
    const isLeaderless = error.code === "NO_LEADER" || error.code === "NOT_BOOTSTRAPPED";
    const status = isLeaderless ? error.details.status : null;
    const suspended = describeSuspendedNodes(near, cluster);
    const own = wanted === null ? undefined : suspended.get(wanted);
    if (own !== undefined) lines.push(asParagraph(`node ${wanted} is ${own}`));
    else if (status !== null) {
      const facts = statusFacts(status, suspended);
      const reasons = facts.filter(({ type }) => WHY_LEADERLESS.has(type));
      lines.push(...factLines(reasons, status, hints));
    }
  }
  return told(lines.join("\n"));
}

/** Those of the cluster that was asked for. The nodes of `--local` are found without their name
 *  while they run, so whoever typed none may mean them. */
function nodesMeant(near: readonly NodeHere[], asked: string): readonly NodeHere[] {
  const nodes = near.filter(({ cluster }) => cluster === asked);
  if (nodes.length > 0 || asked !== DEFAULT_CLUSTER) return nodes;
  return near.filter(({ cluster }) => cluster === LOCAL_CLUSTER);
}

/** What they hold and how they are started; all are of one cluster. One that was never founded with
 *  others holds nothing, and nobody misses it. */
export function localNodes(nodes: readonly NodeHere[], hints: Hints): readonly LocalNode[] {
  const founders = nodes
    .map(({ directory }) => readInitialVoters(directory))
    .find((ids) => ids !== null);
  const [{ cluster } = { cluster: "" }] = nodes;
  const together = togetherHints(cluster, founders ?? [], nodes, hints);
  const suspended = describeSuspendedNodes(nodes, cluster);
  return nodes.flatMap((node): LocalNode | [] => {
    const { id, lock: held, directory, dataDir } = node;
    const name = `node ${id} of cluster "${cluster}" is`;
    if (held !== null) {
      const state = suspended.get(id) ?? "running on this machine, but does not respond";
      return { text: `${name} ${state}`, start: null, isSuspended: suspended.has(id) };
    }
    const data = tryInspect(directory);
    if (data === null || (data.identity?.foundedMs ?? null) === null) return [];
    const { entries, lastUsedMs } = data;
    const where = dataDir === null ? "" : ` ${shellQuote(dataDir)}`;
    const used = lastUsedMs === null ? "" : ` and was last used ${dayAndTime(lastUsedMs)}`;
    const holds =
      entries === null ? "" : `\nIts data directory${where} has ${entriesText(entries)}${used}.`;
    const start = (together ?? hints).up(node);
    return {
      text: `${name} on this machine, but is not running${holds}`,
      start,
      isSuspended: false,
    };
  });
}

// ---------------------------------------------------------------------------------------------
// How a command fails, in sentences: what was tried, who answered, what to do next. Pure.

/** What most commands wait unless told otherwise. */
const USUAL_SECONDS = CLIENT_TIMEOUT_MS / 1_000;

/** A node that may be meant, whose data lies on this machine. */
export interface LocalNode {
  /** What it does, and what it holds. */
  readonly text: string;
  /** The command that starts it, perhaps with others; null: it runs. */
  readonly start: string | null;
  /** Then it answers at no address. */
  readonly isSuspended: boolean;
}

/**
 * Formats the lines that follow the heading of a "cannot reach cluster" error (exit code 3): where
 * the client searched, what it found, and what to do next.
 *
 * @param typed - The command-line arguments after the executable.
 */
export function nobodyAnswersText(
  nobody: UnreachableDetails,
  here: readonly LocalNode[],
  typed: readonly string[],
  hints: Hints,
): string {
  const voice = commandVoice(nobody.cluster, hints);
  return [
    ...searchLines(nobody),
    ...nobody.diagnostics.map((fact) => asParagraph(sentenceOf(fact, voice))),
    ...otherClusterLines(nobody, hints),
    ...here.map((node) => asParagraph(node.text)),
    ...nextSteps(nobody, here, typed, hints),
  ].join("\n");
}

function searchLines({ interfaces, methods: ways }: UnreachableDetails): readonly string[] {
  const discovery = ways.filter((way) => way === "multicast" || way === "broadcast");
  const from = interfaces.length === 0 ? "" : ` from ${formatList(interfaces)}`;
  const methods = [
    ...(discovery.length === 0 ? [] : [`by ${formatList(discovery)}${from}`]),
    ...(ways.length === discovery.length ? [] : ["at their known addresses"]),
  ];
  return methods.length === 0 ? [] : [`Searched for nodes ${methods.join(", and ")}.`];
}

function otherClusterLines(
  { discovered: heard, cluster }: UnreachableDetails,
  hints: Hints,
): readonly string[] {
  const others = heard.filter((one) => one.cluster !== cluster);
  if (others.length === 0) return [];
  const names = others.map((one) => `"${one.cluster}" (${stateText(one)})`);
  return [
    `Discovered other clusters: ${firstFew(names, `${hints.executable} clusters`).join(", ")}.`,
    "If you meant one of them, add --cluster NAME.",
  ];
}

/** "leader bob@lab-21", "waiting for node 3" */
export function stateText({ leader, waitingFor }: DiscoveredCluster): string {
  if (leader !== null) return `leader ${leader.userHost || `node ${leader.id}`}`;
  return waitingFor.length > 0 ? `waiting for ${formatNodes(waitingFor)}` : "no leader";
}

function nextSteps(
  { seconds, diagnostics: facts, hasNodeKey }: UnreachableDetails,
  here: readonly LocalNode[],
  [name = "", ...rest]: readonly string[],
  hints: Hints,
): readonly string[] {
  const steps: string[] = [];
  // Behind the words a flag may be that of a command to be run.
  const words = rest.length > 0 ? " ..." : "";
  const again = rest.length > 0 ? ' (replace "..." with your other arguments):' : ":";
  // Whoever was not waited for may well run.
  const isHasty = seconds * 1_000 < MIN_DISCOVERY_MS;
  if (isHasty) {
    const command = hints.command(`${name} --timeout ${USUAL_SECONDS}s`, words);
    steps.push(advice(`The timeout may have been too short. To wait longer${again}`, command));
  }
  // What was measured says what to do; another node or address is no help.
  const isMeasured = facts.some(({ type }) => type !== "problem");
  const stopped = here.flatMap(({ start }) => start ?? []);
  const starts = [...new Set(stopped)];
  const nodes = stopped.length > 1 ? "these nodes" : "this node";
  const where = starts.length > 1 ? ", each in its own terminal" : "";
  if (starts.length > 0) steps.push(advice(`To start ${nodes}${where}:`, ...starts));
  else if (hasNodeKey && !isHasty && !isMeasured && here.length === 0)
    steps.push(advice("If no node is running yet, start one:", hints.up(1)));
  if (!isMeasured && !here.some(({ isSuspended }) => isSuspended)) {
    const sentence = `If the cluster runs on other machines, specify the address of one of them${again}`;
    steps.push(advice(sentence, hints.command(name, ` --peers HOST${words}`)));
  }
  return steps;
}
