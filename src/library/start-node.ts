/** Provides the library's public `startNode`, which validates its options and applies defaults. */

import { version } from "../../package.json";
import { DISCOVERY_PORT, isIpv4 } from "../base/hosts.ts";
import { MAX_MEMBERS, MIN_MTU_BYTES } from "../base/limits.ts";
import { defaultVoters } from "../base/peer-spec.ts";
import type { NodeId } from "../base/types.ts";
import { RaftError } from "../client/errors.ts";
import {
  arrayOf,
  checkOptions,
  integerBetween,
  objectWith,
  orValue,
  required,
  type Rule,
  RULES,
  type Rules,
  stringWhere,
} from "../client/validation.ts";
import type { NodeEventListener } from "../node/events.ts";
import { StartError } from "../node/start-error.ts";
import { DEFAULT_TIMINGS, type NodeOptions, type RunningNode } from "../node/types.ts";
import { MAX_DATAGRAM_BYTES } from "../protocol/frames.ts";
import type { RaftTimings } from "../raft/types.ts";
import type { ClusterKey } from "../transport/key.ts";

const NEEDS_BUN =
  "cannot start a node in this process: a node needs Bun, and only the client runs on Node.js\n" +
  "Run this program with Bun, or run the node as a separate process with the raft executable.";

/** The options of `startNode`. */
export interface StartOptions {
  /** The node's ID, from 1 to 999. Each node of a cluster needs its own ID. */
  readonly id: NodeId;
  /** The cluster's name and key. A client key is not sufficient. */
  readonly key: ClusterKey;
  /** The directory for the node's log, term, vote and identity. It is created if necessary. */
  readonly dataDir: string;
  /** The IDs of the nodes that bootstrap the cluster. All of these nodes must specify the same
   *  IDs. The option has no effect after the bootstrap. Default: this node and its `peers`, if
   *  each has an ID and they are at least three nodes, and otherwise `[1, 2, 3]`. */
  readonly initialVoters?: readonly NodeId[];
  /** Nodes to contact in addition to those that discovery finds. Each has the form HOST, HOST:PORT
   *  or ID=HOST:PORT. */
  readonly peers?: readonly string[];
  /** The local IPv4 address to listen on. By default, the node listens on all interfaces. */
  readonly listen?: string | null;
  /** The UDP port, or 0 to let the operating system choose. By default, the node uses 7400 plus
   *  its ID. If that port is taken, it picks a free one from 7401 to 7499 and keeps it. */
  readonly port?: number | null;
  /** If true, the node uses only the loopback interface, so other machines cannot reach it. */
  readonly loopbackOnly?: boolean;
  /** The maximum size of a datagram to another machine, in bytes. Default: 1,200. */
  readonly mtuBytes?: number | null;
  /** The heartbeat interval and the election timeout, which must be the same on all nodes.
   *  Default: `DEFAULT_TIMINGS`. */
  readonly timings?: RaftTimings;
  /** The UDP port for discovery. Default: 7400. */
  readonly multicastPort?: number;
  /** Receives the node's events, such as elections and warnings. The node itself prints nothing. */
  readonly onEvent?: NodeEventListener;
  /** Awaited at the start of a graceful shutdown, while the node still serves requests. */
  readonly beforeStop?: () => Promise<void>;
}

/**
 * Starts a node in this process, which must run on Bun. Resolves as soon as the node is listening,
 * which may be before the cluster has a leader.
 *
 * The call blocks the event loop while it locks the data directory and reads the log, which also
 * pauses any other node in this process. Locking takes 0.3 s if another process holds the lock, and
 * up to 6 s if a process was suspended while it inspected the lock. For this reason, run each node
 * of a production cluster in a process of its own.
 *
 * The node does not serve the key-value store, so `client.kv` needs a member that `raft up` runs.
 *
 * @throws {StartError} If the data directory or the port cannot be used, or the runtime is not Bun.
 * @throws {RaftError} `INVALID_ARGUMENT` if an option is invalid.
 *
 * @example
 * const node = await startNode({ id: 1, key, dataDir: "/var/lib/orders" });
 * await node.stop();
 */
export async function startNode(options: StartOptions): Promise<RunningNode> {
  checkOptions(options, START_OPTION_RULES);
  if (process.versions.bun === undefined) throw new StartError("UNSUPPORTED_RUNTIME", NEEDS_BUN);
  const nodeOptions = withDefaults(options);
  // A static import would make Node.js fail on a `bun:` module before the check above has run.
  const { startNode: startWithAllOptions } = await import("../node/system.ts");
  try {
    return await startWithAllOptions(nodeOptions);
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    // Drop the advice for operators, because its commands do not apply to an embedded node.
    throw new StartError(error.code, error.summary, { cause: error.cause });
  }
}

function withDefaults(options: StartOptions): NodeOptions {
  return {
    id: options.id,
    key: options.key,
    dataDir: options.dataDir,
    initialVoters: initialVotersOf(options),
    peers: options.peers ?? [],
    listen: options.listen ?? null,
    port: options.port ?? null,
    loopbackOnly: options.loopbackOnly ?? false,
    mtuBytes: options.mtuBytes ?? null,
    timings: options.timings ?? DEFAULT_TIMINGS,
    multicastPort: options.multicastPort ?? DISCOVERY_PORT,
    onEvent: options.onEvent ?? (() => undefined),
    beforeStop: options.beforeStop,
    version,
    // The remaining options describe the command line of the executable.
    hasExplicitVoters: false,
    dataDirArgument: null,
    verbose: false,
    executable: "raft",
  };
}

function initialVotersOf({ id, peers = [], initialVoters }: StartOptions): readonly NodeId[] {
  if (initialVoters !== undefined) return initialVoters.toSorted((a, b) => a - b);
  const implied = defaultVoters(id, peers);
  if (implied.ok) return implied.value;
  throw new RaftError("INVALID_ARGUMENT", `invalid argument: options.peers ${implied.rule}`);
}

const NODE_KEY: Rule = {
  expected: "a cluster key (not a client key) from generateKey, parseKeyFile or unauthenticatedKey",
  accepts: (value) => RULES.key.accepts(value) && (value as ClusterKey).node !== null,
};

const VOTER_IDS: Rule = {
  expected: `an array of 1 to ${MAX_MEMBERS} different node IDs`,
  accepts(value) {
    if (!arrayOf(RULES.nodeId).accepts(value)) return false;
    const ids = value as readonly NodeId[];
    return ids.length >= 1 && ids.length <= MAX_MEMBERS && new Set(ids).size === ids.length;
  },
};

const TIMINGS: Rule = {
  expected: "an object with integers 0 < heartbeatMs < electionMinMs <= electionMaxMs",
  accepts(value) {
    const positive = integerBetween(1);
    const fields = { heartbeatMs: positive, electionMinMs: positive, electionMaxMs: positive };
    if (!objectWith("timings", fields).accepts(value)) return false;
    const { heartbeatMs, electionMinMs, electionMaxMs } = value as RaftTimings;
    return heartbeatMs < electionMinMs && electionMinMs <= electionMaxMs;
  },
};

const START_OPTION_RULES: Rules<StartOptions> = {
  id: required(RULES.nodeId),
  key: required(NODE_KEY),
  dataDir: required(stringWhere("a path", (text) => text !== "")),
  initialVoters: VOTER_IDS,
  peers: RULES.peers,
  listen: orValue(stringWhere("an IPv4 address", isIpv4), null),
  port: orValue(RULES.port, null),
  loopbackOnly: RULES.boolean,
  mtuBytes: orValue(integerBetween(MIN_MTU_BYTES, MAX_DATAGRAM_BYTES), null),
  timings: TIMINGS,
  multicastPort: RULES.port,
  onEvent: RULES.function,
  beforeStop: RULES.function,
};
