/** Provides the library's public `startNode`, which validates its options and applies defaults. */

import { resolve } from "node:path";
import { DISCOVERY_PORT, parseIp } from "../base/hosts.ts";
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
import { DEFAULT_TIMINGS } from "../node/types.ts";
import { MAX_DATAGRAM_BYTES } from "../formats/frames.ts";
import type { RaftTimings } from "../raft/types.ts";
import { formatKeyFile } from "../network/transport/key-file.ts";
import type { ClusterKey } from "../network/transport/key.ts";
import { findExecutable } from "./executable.ts";
import type { ProgramSettings } from "./node-pipe.ts";
import { NodeProcess, type RunningNode } from "./node-process.ts";

/** The options of `startNode`. */
export interface StartOptions {
  /** The node's ID, from 1 to 999. Each node of a cluster needs its own ID. */
  readonly id: NodeId;
  /** The cluster's name and cluster key. A client key is not sufficient. */
  readonly key: ClusterKey;
  /** The directory for the node's log, term, vote and identity. It is created if necessary. */
  readonly dataDir: string;
  /**
   * The IDs of the nodes that bootstrap the cluster. All of these nodes must specify the same IDs.
   * The option has no effect after the bootstrap. Default: this node and its `peers`, if each has
   * an ID and they are at least three nodes, and otherwise `[1, 2, 3]`.
   */
  readonly initialVoters?: readonly NodeId[];
  /**
   * If true, a node without data never bootstraps a cluster, and waits to be added to the existing
   * one. Set it once the cluster has formed. It overrides `initialVoters`. Default: false.
   */
  readonly joinOnly?: boolean;
  /**
   * Nodes to contact in addition to those that discovery finds. Each has the form HOST, HOST:PORT
   * or ID=HOST:PORT.
   */
  readonly peers?: readonly string[];
  /**
   * The local IP address to listen on. By default, the node listens on all IPv4 addresses. With
   * `"::"` or an IPv6 address, it talks to its peers in IPv6, as all nodes of the cluster must.
   */
  readonly listen?: string | null;
  /**
   * The UDP port, or 0 to let the operating system choose. By default, the node uses 7400 plus its
   * ID. If that port is taken, it picks a free one from 7401 to 7499 and keeps it.
   */
  readonly port?: number | null;
  /** If true, the node uses only the loopback interface, so other machines cannot reach it. */
  readonly loopbackOnly?: boolean;
  /**
   * If true, a node with `unauthenticatedKey` lets every machine read and write the data. By
   * default, a machine without a member may only append entries and ask for the status.
   */
  readonly insecure?: boolean;
  /** The maximum size of a datagram to another machine, in bytes. Default: 1,200. */
  readonly mtuBytes?: number | null;
  /**
   * The heartbeat interval and the election timeout, which must be the same on all nodes. Default:
   * `DEFAULT_TIMINGS`.
   */
  readonly timings?: RaftTimings;
  /** The UDP port for discovery. Default: 7400. */
  readonly multicastPort?: number;
  /**
   * Receives the node's events, such as elections and warnings. The node itself prints nothing.
   * While the program is blocked, the node keeps the latest 1,000 events for it.
   */
  readonly onEvent?: NodeEventListener;
  /** Awaited at the start of a graceful shutdown, while the node still serves requests. */
  readonly beforeStop?: () => Promise<void>;
}

/**
 * Starts a node in a child process, which also serves the key-value store. Resolves as soon as the
 * node is listening, which may be before the cluster has a leader.
 *
 * Only the options configure the node. It reads no key file, no `raft.env` and no `RAFT_` variable.
 * If this program exits without calling `stop`, or is killed, the node ends as in a
 * crash. A node that has ended is not restarted, so watch `ended`.
 *
 * @throws {StartError} If the data directory, the port or the executable cannot be used.
 * @throws {RaftError} `INVALID_ARGUMENT` if an option is invalid.
 *
 * @example
 * const node = await startNode({ id: 1, key, dataDir: "/var/lib/orders" });
 * await node.stop();
 */
export async function startNode(options: StartOptions): Promise<RunningNode> {
  checkOptions(options, START_OPTION_RULES);
  const settings = withDefaults(options);
  return NodeProcess.start(findExecutable(), settings, options);
}

function withDefaults(options: StartOptions): ProgramSettings {
  const { key } = options;
  return {
    id: options.id,
    cluster: key.cluster,
    // During the rotation to a first key, the node has that key although `auth` is still "none".
    keyText: key.auth === "none" && key.previous === null ? null : formatKeyFile(key),
    dataDir: resolve(options.dataDir),
    initialVoters: options.joinOnly === true ? [] : initialVotersOf(options),
    peers: options.peers ?? [],
    listen: parseIp(options.listen ?? ""),
    port: options.port ?? null,
    loopbackOnly: options.loopbackOnly ?? false,
    isInsecure: options.insecure ?? false,
    mtuBytes: options.mtuBytes ?? null,
    timings: options.timings ?? DEFAULT_TIMINGS,
    multicastPort: options.multicastPort ?? DISCOVERY_PORT,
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
  joinOnly: RULES.boolean,
  peers: RULES.peers,
  listen: orValue(
    stringWhere(
      "an IP address other than ::1 or a link-local one",
      (text) => ![null, "::1"].includes(parseIp(text)),
    ),
    null,
  ),
  port: orValue(RULES.port, null),
  loopbackOnly: RULES.boolean,
  insecure: RULES.boolean,
  mtuBytes: orValue(integerBetween(MIN_MTU_BYTES, MAX_DATAGRAM_BYTES), null),
  timings: TIMINGS,
  multicastPort: RULES.port,
  onEvent: RULES.function,
  beforeStop: RULES.function,
};
