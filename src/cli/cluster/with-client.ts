/** A client for the length of one command, and its failures in a person's words. */

import { parseTimeout } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { RaftClient } from "../../client/client.ts";
import type { Hints } from "../../diagnostics/command-suggestions.ts";
import { asParagraph } from "../../diagnostics/format.ts";
import { DEFAULT_TIMINGS, timingFlags } from "../../node/types.ts";
import { sleep } from "../../os/clock.ts";
import { userAtHost } from "../../os/host.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { CLIENT_TIMEOUT_MS, pickFlags } from "../args/options.ts";
import { parsePeers } from "../args/values.ts";
import type { CommandContext } from "../command.ts";
import type { ExitCode } from "../exit-codes.ts";
import { listDefaultNodes, savedPeerAddresses } from "../host/local-nodes.ts";
import { formatErrorSummary } from "../output/client-errors.ts";
import { explainClientError } from "./client-failure.ts";
import { inheritedClusterId } from "./inherited-cluster.ts";
import { readTarget } from "./target.ts";

/** Whoever waits for longer is told for whom. */
const WAIT_NOTICE_DELAY_MS = 1_200;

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
  readonly isTimeoutSpecified: boolean;
  /** A failure of the cluster as the CommandError that ends the command; anything else as it is.
   *  `includeAdvice` false: without advice, which would be about one of several calls. */
  readonly explain: (error: unknown, includeAdvice?: boolean) => unknown;
}

/** What is special about a command. */
interface WithClientOptions {
  readonly defaultTimeoutMs?: number;
  /** The node that it is about, for hints. */
  readonly targetNodeId?: NodeId | null;
  /** It is about whatever is heard: several clusters may run here. */
  readonly isForAllClusters?: boolean;
  /** The clusters to choose from if neither a flag nor a key file names one. */
  readonly candidateClusters?: readonly string[] | undefined;
  /** A person waits for the answer, and is told for whom when that takes long. */
  readonly reportsLongWait?: boolean;
  /** The ID of the only cluster that the client may use. By default it is that of an enclosing
   *  `raft lock`, `once` or `consume`, or else that of the first cluster that responds. */
  readonly clusterId?: string | undefined;
}

/** Opens a client as the flags say, lets `task` work with it, closes it. A failure of the cluster
 *  becomes a CommandError. */
export async function withClient<Code extends number = ExitCode>(
  args: ArgumentReader,
  context: CommandContext,
  task: (session: ClientSession) => Promise<Code>,
  {
    defaultTimeoutMs: usualTimeoutMs = CLIENT_TIMEOUT_MS,
    targetNodeId: wanted = null,
    isForAllClusters: ofAllClusters = false,
    candidateClusters: running,
    reportsLongWait: saysWait = !ofAllClusters,
    clusterId,
  }: WithClientOptions = {},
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
  const explain = (error: unknown, includeAdvice = true): unknown =>
    explainClientError(error, context, { ...target, hints }, wanted, includeAdvice);
  const timeoutGiven = args.text("timeout") !== null;
  const cancelWaitNotice = saysWait ? scheduleWaitNotice(client, wanted, hints, context) : () => {};
  try {
    const { auth } = key;
    return await task({
      client,
      cluster,
      auth,
      keyPath,
      hints,
      timeoutMs,
      isTimeoutSpecified: timeoutGiven,
      explain,
    });
  } catch (error) {
    throw explain(error);
  } finally {
    cancelWaitNotice();
    await client.close();
  }
}

/** Says once for whom a command waits, when it has to wait; the returned function ends that. */
function scheduleWaitNotice(
  client: RaftClient,
  wanted: NodeId | null,
  hints: Hints,
  { clock, terminal }: CommandContext,
): () => void {
  if (!terminal.talkIsTerminal) return () => {};
  const startMs = clock.monotonicMs();
  const cancellation = new AbortController();
  const report = async (): Promise<void> => {
    await sleep(clock, WAIT_NOTICE_DELAY_MS, cancellation.signal);
    if (cancellation.signal.aborted) return;
    const reason = await client.diagnoseDelay(wanted, clock.monotonicMs() - startMs);
    if (reason === null) return report();
    if (!cancellation.signal.aborted)
      terminal.say(asParagraph(`still waiting: ${formatErrorSummary(reason, hints)}`));
  };
  void report();
  return () => cancellation.abort();
}
