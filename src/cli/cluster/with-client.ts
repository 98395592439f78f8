/** Opens a client for the duration of one command, configured from the command's options. */

import { formatDurationArgument, parseTimeout } from "../../base/parse.ts";
import { formatAddress, type IpFamily } from "../../base/hosts.ts";
import { PARENT_VARIABLE } from "../../service/child.ts";
import { namesIpv6Address, parsePeers } from "../../base/peer-spec.ts";
import type { NodeId } from "../../base/types.ts";
import { RaftClient } from "../../client/client.ts";
import { DEFAULT_CALL_TIMEOUT_MS, CHANGE_TIMEOUT_MS } from "../../client/timeouts.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { asParagraph } from "../../diagnostics/format.ts";
import { savedPeerAddresses, ownLogIds, ownNodeIds } from "../../client/lookup/own-nodes.ts";
import { inheritedClusterId } from "../../client/lookup/variables.ts";
import { sleep } from "../../base/os/clock.ts";
import { userAtHost } from "../../base/os/host.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { customFlag, pickFlags } from "../args/options.ts";
import type { CommandContext } from "../command.ts";
import type { ExitCode } from "../exit-codes.ts";
import { readOwnNodes } from "../host/local-nodes.ts";
import { explainClientError } from "./client-failure.ts";
import { type ClusterTarget, readTarget } from "./target.ts";

/**
 * The time after which a command tells the user why it is still waiting for the cluster. Most
 * commands have reached their default timeout by then, and print only their error.
 */
const WAIT_NOTICE_DELAY_MS = DEFAULT_CALL_TIMEOUT_MS + 500;

/** The options of every command that contacts a running cluster. */
export const CLIENT_FLAGS = pickFlags("cluster", "key-file", "verbose", "peers", "timeout");

/** The names of the options that {@link withClient} reads. */
export type ClientOption = keyof typeof CLIENT_FLAGS;

/** The default of --timeout in the help of a command that changes the cluster's settings. */
export const CHANGE_TIMEOUT_TEXT = `${formatDurationArgument(DEFAULT_CALL_TIMEOUT_MS)}, and another ${formatDurationArgument(CHANGE_TIMEOUT_MS)} for the change`;

/** The options of a command that changes the cluster's settings, and waits longer by default. */
export const CHANGE_FLAGS = {
  ...CLIENT_FLAGS,
  timeout: customFlag(
    "timeout",
    "Time to wait for the cluster to respond and for the change to complete",
    CHANGE_TIMEOUT_TEXT,
  ),
};

/** An open client, together with the settings that it was opened with. */
export interface CommandClient {
  readonly client: RaftClient;
  readonly target: ClusterTarget;
  readonly cluster: string;
  /** The authentication mode: "key" if a cluster key is in use, or "none" if not. */
  readonly auth: "none" | "key";
  /** The path of the key file, or null if the cluster is unauthenticated. */
  readonly keyPath: string | null;
  /** The builder for suggested commands, which adds the options that select this cluster. */
  readonly suggestions: CommandSuggestions;
  /** The timeout for one request, in milliseconds. */
  readonly timeoutMs: number;
  /** True if the user set the timeout with --timeout or RAFT_TIMEOUT. */
  readonly isTimeoutSpecified: boolean;
  readonly expectedFamily: ClientSettings["expectedFamily"];
  /**
   * Converts a `RaftError` to the `CommandError` that ends the command, and returns any other error
   * unchanged. Set `includeAdvice` to false if the failed request is only one of several, because
   * the retry advice applies to a single request.
   */
  readonly explain: (error: unknown, includeAdvice?: boolean) => unknown;
}

/** The ways in which a command can adjust {@link withClient}. */
interface WithClientOptions {
  readonly defaultTimeoutMs?: number;
  /** The node that the command addresses, so that messages can describe the state of that node. */
  readonly targetNodeId?: NodeId | null;
  /** True if the command covers all discovered clusters, so the user need not choose one. */
  readonly isForAllClusters?: boolean;
  /** True to also use a cluster of the right name to which no local node belongs. */
  readonly acceptsAnyLog?: boolean;
  /** The clusters to choose from if neither a flag nor a key file names one. */
  readonly candidateClusters?: readonly string[] | undefined;
  /** True to explain on a terminal why the command is waiting, if it takes more than a moment. */
  readonly reportsLongWait?: boolean;
  /**
   * The ID of the only cluster that the client may use. The default is the cluster of an enclosing
   * `raft lock`, or else the first cluster that responds.
   */
  readonly clusterId?: string | undefined;
}

/**
 * Opens a client according to the command's options, runs `task` with it, and closes the client.
 *
 * @throws {UsageError} If any option that the command has read is invalid.
 * @throws {CommandError} In place of any `RaftError` that `task` throws.
 */
export async function withClient<Code extends number = ExitCode>(
  args: ArgumentReader<ClientOption>,
  context: CommandContext,
  task: (commandClient: CommandClient) => Promise<Code>,
  options: WithClientOptions = {},
): Promise<Code> {
  const { targetNodeId = null, reportsLongWait = options.isForAllClusters !== true } = options;
  const { target, timeoutMs, expectedFamily, connect } = readClientSettings(args, context, options);
  const { cluster, key, keyPath, suggestions } = target;
  const client = await connect(options.clusterId);
  const explain = (error: unknown, includeAdvice = true): unknown =>
    explainClientError(
      error,
      context,
      { client, cluster, suggestions, expectedFamily },
      targetNodeId,
      includeAdvice,
    );
  const isTimeoutSpecified = args.text("timeout") !== null;
  const cancelWaitNotice = reportsLongWait
    ? scheduleWaitNotice(client, targetNodeId, context)
    : () => {};
  try {
    const { auth } = key;
    return await task({
      client,
      target,
      cluster,
      auth,
      keyPath,
      suggestions,
      timeoutMs,
      isTimeoutSpecified,
      expectedFamily,
      explain,
    });
  } catch (error) {
    throw explain(error);
  } finally {
    cancelWaitNotice();
    await client.close();
  }
}

/** The cluster that a command's options select, and the means to connect to it. */
export interface ClientSettings {
  readonly target: ClusterTarget;
  /** The timeout for one request, in milliseconds. */
  readonly timeoutMs: number;
  /**
   * Returns the IP family that the cluster probably uses, for messages about this machine's
   * network. It is IPv6 only if `--peers` or the data of a local node has such an address.
   */
  readonly expectedFamily: () => IpFamily;
  /** Opens a client, which the caller must close. See {@link WithClientOptions.clusterId}. */
  readonly connect: (clusterId?: string) => Promise<RaftClient>;
}

/**
 * Reads the options in {@link CLIENT_FLAGS}, for a command that opens its clients by itself.
 *
 * @throws {UsageError} If any option that the command has read is invalid.
 */
export function readClientSettings(
  args: ArgumentReader<ClientOption>,
  context: CommandContext,
  {
    defaultTimeoutMs = DEFAULT_CALL_TIMEOUT_MS,
    isForAllClusters = false,
    acceptsAnyLog = isForAllClusters,
    candidateClusters,
  }: WithClientOptions,
): ClientSettings {
  const timeoutMs = args.read("timeout", parseTimeout, defaultTimeoutMs);
  const peers = args.read("peers", parsePeers, []);
  const multicastPort = args.multicastPort();
  const target = readTarget(
    args,
    context,
    candidateClusters ?? (isForAllClusters ? [] : undefined),
    isForAllClusters,
  );
  const { cluster, key, reloadKey } = target;
  let isFirst = true;
  const connect = (clusterId?: string): Promise<RaftClient> => {
    // The key may have been rotated since the first client was opened.
    const currentKey = isFirst ? key : (reloadKey() ?? key);
    isFirst = false;
    return RaftClient.connect({
      key: currentKey,
      reloadKey,
      clusterId: clusterId ?? inheritedClusterId(cluster, context.machine.environment),
      ownLogIds: acceptsAnyLog
        ? undefined
        : () => ownLogIds(readOwnNodes(context.machine), cluster),
      ownNodeIds: () => ownNodeIds(readOwnNodes(context.machine), cluster),
      peers,
      knownAddresses: savedPeerAddresses(
        readOwnNodes(context.machine),
        isForAllClusters ? null : cluster,
      ),
      // Pass a timeout only if the user has set one or it differs from the client's default. An
      // explicit timeout would also replace the longer default of calls such as a membership
      // change.
      ...((args.text("timeout") !== null || timeoutMs !== DEFAULT_CALL_TIMEOUT_MS) && {
        timeoutMs,
      }),
      multicastPort,
      loopbackOnly: args.loopbackOnly(),
      // The service of an IPv4 node must not appear on a global IPv6 address.
      ...(context.machine.environment[PARENT_VARIABLE] !== undefined && { isIpv4Default: true }),
      userHost: userAtHost(),
    });
  };
  const expectedFamily = (): IpFamily => {
    const saved = savedPeerAddresses(readOwnNodes(context.machine), cluster).map(formatAddress);
    return namesIpv6Address([...peers, ...saved]) ? "IPv6" : "IPv4";
  };
  return { target, timeoutMs, expectedFamily, connect };
}

/**
 * Prints one notice with the reason for the delay, if the command has to wait for the cluster.
 * Returns a function that cancels the notice.
 */
function scheduleWaitNotice(
  client: RaftClient,
  targetNodeId: NodeId | null,
  { clock, terminal }: CommandContext,
): () => void {
  if (!terminal.stderrIsTerminal) return () => {};
  const startMs = clock.monotonicMs();
  const cancellation = new AbortController();
  const report = async (): Promise<void> => {
    await sleep(clock, WAIT_NOTICE_DELAY_MS, cancellation.signal);
    if (cancellation.signal.aborted) return;
    const reason = await client.diagnoseDelay(targetNodeId, clock.monotonicMs() - startMs);
    if (reason === null) return report();
    if (!cancellation.signal.aborted)
      terminal.printMessage(asParagraph(`still waiting: ${reason.summary}`));
  };
  void report();
  return () => cancellation.abort();
}
