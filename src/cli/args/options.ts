/** Every flag that a command may take, in one table: it feeds the parser, the environment and
 *  `--help`.
 *  Values are checked here, and a command is told of all its problems at once. */

import type { ArgDef } from "citty";
import { DISCOVERY_PORT, defaultPort } from "../../base/hosts.ts";
import { MAX_ENTRY_BYTES, MAX_MEMBERS, MAX_NODE_ID } from "../../base/limits.ts";
import { formatDurationArgument } from "../../base/text.ts";
import { ENTRY_BYTES_LEAST } from "../../bench/entries.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "../../client/session.ts";
import { DEFAULT_TIMINGS } from "../../node/types.ts";
import { LOOPBACK_DATAGRAM_BYTES, NETWORK_DATAGRAM_BYTES } from "../../os/host.ts";
import { DEFAULT_TTL_MS, MAX_TTL_MS } from "../../protocol/leases.ts";

/** An option, declared as a citty argument. Values remain text until a command reads them. */
export type FlagDefinition = ArgDef & {
  readonly description: string;
  readonly alias?: string;
} & (
    | { readonly type: "boolean" }
    | {
        readonly type: "string";
        readonly valueHint: string;
        /** The default as `--help` shows it, or a text that starts with "required". This is not
         *  citty's `default`, which would take precedence over the environment variable. */
        readonly defaultText: string;
      }
  );

function value(
  valueHint: string,
  description: string,
  defaultText: string | number,
  alias?: string,
) {
  const short = alias === undefined ? {} : { alias };
  const type = "string" as const;
  return { type, valueHint, description, defaultText: String(defaultText), ...short };
}

function toggle(description: string, alias?: string) {
  return { type: "boolean" as const, description, ...(alias === undefined ? {} : { alias }) };
}

/** The default name of a cluster. */
export const DEFAULT_CLUSTER = "raft";
/** The default name of a cluster that `up --local N` starts. */
export const LOCAL_CLUSTER = "local";
/** The number of initial voters if neither --size nor --voters is given. */
export const DEFAULT_SIZE = 3;
/** The default timeout of most other client commands. */
export const CLIENT_TIMEOUT_MS = 2_000;

/** The defaults and limits of `raft simulate`. */
export const SIMULATE = {
  seedMax: 0xffff_ffff,
  nodes: 3,
  nodesMax: 9,
  entries: 10,
  entriesMax: 100_000,
  /** The limit for crashes and for partitions. */
  faultsMax: 1_000,
} as const;

/** What `raft bench` does unless it is told otherwise, and how far it can be told. */
export const BENCH = {
  /** Entries under way. */
  outstanding: 64,
  outstandingMax: 100_000,
  /** What the client library lets wait, over all clients. */
  outstandingBytesMax: 64 << 20,
  entryBytes: 100,
  seconds: 5,
  secondsMin: 0.1,
  secondsMax: 3_600,
  clientsMax: 10_000,
  /** Entries a second. */
  rateMax: 1_000_000,
  /** How long an entry may take unless --timeout says otherwise: a change of leader is no
   *  failure. */
  entryTimeoutMs: 30_000,
} as const;

/** All options, by name without the dashes. A command for which a description or default is not
 *  accurate overrides it in its own `args`. */
export const FLAGS = {
  // Options of many commands.
  cluster: value(
    "NAME",
    "Name of the cluster",
    `the name stored in the key file; without a key file, the cluster that runs on this machine; if there is none, "${DEFAULT_CLUSTER}"`,
  ),
  "key-file": value(
    "FILE",
    "File that contains the cluster key. If there is no key file, raft uses no authentication",
    "the first file named raft.key in /etc/raft/CLUSTER, the executable's directory, or ~/.config/raft on Linux",
  ),
  peers: value(
    "HOST,...",
    "Nodes to contact directly if multicast discovery cannot reach them, each as HOST, HOST:PORT or ID=HOST:PORT",
    "none",
  ),
  timeout: value(
    "TIME",
    "Time to wait for the cluster to respond",
    formatDurationArgument(CLIENT_TIMEOUT_MS),
  ),
  "data-dir": value("DIR", "Data directory of the node", "~/.local/state/raft/CLUSTER/ID on Linux"),
  verbose: toggle("Print a stack trace after an internal error", "v"),
  json: toggle("Print the result, or the error, as one JSON object"),
  yes: toggle("Do not ask for confirmation"),
  // up, http
  "log-level": value("LEVEL", "Minimum level to log: error, warn, info or debug", "info"),
  "log-format": value("FORMAT", "Log format: text, or json for one object per line", "text"),
  // up
  id: value(
    "N",
    `ID of this node, from 1 to ${MAX_NODE_ID} and unique in the cluster`,
    "required unless --local is given",
  ),
  local: value(
    "N",
    "Run a cluster of N nodes in this terminal. Other machines cannot connect to these nodes",
    "none",
  ),
  size: value(
    "N",
    `Number of voters in a new cluster, at most ${MAX_MEMBERS}. Their IDs are 1 to N. Used only at bootstrap`,
    DEFAULT_SIZE,
  ),
  voters: value(
    "ID,...",
    "IDs of the voters in a new cluster, such as 1,2,5. Used only at bootstrap",
    "the IDs 1 to N, where N is --size",
  ),
  listen: value("HOST", "IPv4 address of this machine to listen on", "all addresses"),
  port: value(
    "PORT",
    "UDP port to listen on",
    `${DISCOVERY_PORT} + the node ID; if that port is not available, a free port from ${defaultPort(1)} to ${defaultPort(99)}`,
  ),
  http: value(
    "[HOST:]PORT",
    "Serve the HTTP API on this port. Without HOST, only this machine can connect. HOST is the address to listen on, such as 0.0.0.0. Other machines can then read the metrics; to let them access the log too, add --http-token-file",
    "none",
  ),
  "http-token-file": value(
    "FILE",
    "File with a bearer token that HTTP clients must send to access the log. Without a token, only this machine can access the log over HTTP",
    "none",
  ),
  detach: toggle(
    "Run the node in the background, print its process ID, and write its output to a file next to the data directory",
    "d",
  ),
  "print-systemd-unit": toggle(
    "Print a hardened systemd unit and the commands that install it, instead of starting the node",
  ),
  mtu: value(
    "BYTES",
    "Maximum size of a UDP datagram",
    `${NETWORK_DATAGRAM_BYTES}, or ${LOOPBACK_DATAGRAM_BYTES} to a node on the same machine`,
  ),
  "heartbeat-interval": value(
    "TIME",
    "Time between the leader's heartbeats; must be the same on every node",
    formatDurationArgument(DEFAULT_TIMINGS.heartbeatMs),
  ),
  "election-timeout": value(
    "TIME",
    "Minimum time without a heartbeat before a follower starts an election; must be the same on every node",
    formatDurationArgument(DEFAULT_TIMINGS.electionMinMs),
  ),
  // send
  "if-last": value(
    "INDEX",
    "Append only if the last entry in the log has this index (compare-and-swap); 0 means that the log must be empty",
    "none",
  ),
  "request-id": value(
    "ID",
    "ID that makes the request safe to retry: requests with the same ID are applied only once. Choose your own, or use the ID that a failed send printed",
    "a new ID",
  ),
  file: value(
    "FILE",
    `Append the exact contents of this file as one entry of at most ${MAX_ENTRY_BYTES} bytes`,
    "none",
  ),
  quiet: toggle("Print only errors", "q"),
  // log
  from: value("INDEX", "First index to print", "the oldest retained entry"),
  to: value("INDEX", "Last index to print", "the newest entry"),
  tail: value("N", "Print only the last N entries", "all entries", "n"),
  follow: toggle("Keep running and print new entries as they are committed", "f"),
  all: toggle("Also print internal entries, such as no-op entries and membership changes"),
  node: value(
    "ID",
    "Read from the node with this ID. The node first gets the commit index from the leader, so the result is up to date. --stale skips that step",
    "the leader, or any node with --stale",
  ),
  stale: toggle(
    "Read without contacting the leader. This works without a quorum, but the newest entries may be missing",
  ),
  offline: value(
    "DIR",
    "Read from a backup or from the data directory of a stopped node, instead of from a running cluster",
    "none",
  ),
  raw: toggle("Print only the bytes of each entry, unescaped and followed by a newline"),
  // lock, once, consume
  ttl: value(
    "TIME",
    `Time to live of the lease, from ${formatDurationArgument(DEFAULT_TTL_MS)} to ${formatDurationArgument(MAX_TTL_MS)}. If the holder does not renew the lease for this long, another client can take over`,
    formatDurationArgument(DEFAULT_TTL_MS),
  ),
  "no-wait": toggle("Exit with code 124 instead of waiting if another client holds the lock"),
  restart: toggle("If the lock is lost, wait to acquire it again and then restart the command"),
  delete: toggle("Delete the consumer NAME and its saved offset. Stop the consumer first"),
  // status, leader, stop, members, recover, key
  watch: toggle("Refresh the status every second until you press Ctrl-C", "w"),
  check: toggle("Exit with code 6 if the cluster is degraded, or 4 if it has no leader"),
  wait: toggle("Wait until the cluster has a leader"),
  kill: toggle("End the node immediately, as in a crash, instead of shutting it down gracefully"),
  learner: toggle(
    "For `members add`: add the node as a learner, which replicates the log but does not vote until you promote it",
  ),
  "discard-corrupt": toggle(
    "Recover even if the log contains corrupt entries, which are then permanently lost",
  ),
  "ignore-network": toggle(
    "Recover even if this machine is not connected to the network of the other members",
  ),
  // trim
  before: value("INDEX", "Delete all entries before this index", "required"),
  // simulate
  seed: value(
    "N",
    `Random seed, from 0 to ${SIMULATE.seedMax}; the same seed and options repeat a run exactly`,
    "derived from the current time",
  ),
  nodes: value("N", `Number of nodes, from 1 to ${SIMULATE.nodesMax}`, SIMULATE.nodes),
  entries: value(
    "N",
    `Number of entries to append, at most ${SIMULATE.entriesMax}`,
    SIMULATE.entries,
  ),
  loss: value("RATE", "Fraction of datagrams to drop, such as 10% or 0.1", 0),
  duplicate: value("RATE", "Fraction of datagrams to deliver twice, such as 10% or 0.1", 0),
  reorder: value("RATE", "Fraction of datagrams to deliver out of order, such as 10% or 0.1", 0),
  crash: value(
    "N",
    `Number of times to crash and restart a node, at most ${SIMULATE.faultsMax}`,
    0,
  ),
  partition: value(
    "N",
    `Number of times to disconnect a node from the others temporarily, at most ${SIMULATE.faultsMax}`,
    0,
  ),
  trace: toggle("Print every message when it is delivered or dropped"),
  // bench
  outstanding: value(
    "N",
    `Number of entries in flight (sent but not yet acknowledged) across all clients. The maximum is ${BENCH.outstandingMax} entries or ${BENCH.outstandingBytesMax >> 20} MiB in total`,
    `${BENCH.outstanding}, or the number of clients if that is larger`,
  ),
  "entry-size": value(
    "BYTES",
    `Size of each entry, from ${ENTRY_BYTES_LEAST} to ${MAX_ENTRY_BYTES}`,
    BENCH.entryBytes,
  ),
  seconds: value(
    "N",
    `Duration of the measurement in seconds, from ${BENCH.secondsMin} to ${BENCH.secondsMax}`,
    BENCH.seconds,
  ),
  clients: value(
    "N",
    `Number of clients to simulate, at most ${BENCH.clientsMax}. Each has its own session, but all share one socket`,
    1,
  ),
  rate: value(
    "N",
    `Append N entries per second across all clients, without waiting for acknowledgments; at most ${BENCH.rateMax}`,
    "none",
  ),
} as const satisfies Record<string, FlagDefinition>;

/** These of the table, for a command that takes them. */
export function flagsOf(
  ...names: readonly (keyof typeof FLAGS)[]
): Readonly<Record<string, FlagDefinition>> {
  return Object.fromEntries(names.map((name) => [name, FLAGS[name]]));
}

/** The --timeout of commands that append entries. It is long enough for a leader election. */
export const SEND_TIMEOUT_FLAG = value(
  "TIME",
  "Time to wait for the cluster to respond to each request",
  formatDurationArgument(DEFAULT_SEND_TIMEOUT_MS),
);

/** Returns an option with a description that fits one command, and optionally another default. */
export function flagFor(
  name: keyof typeof FLAGS,
  description: string,
  defaultText?: string,
): FlagDefinition {
  return { ...FLAGS[name], description, ...(defaultText !== undefined && { defaultText }) };
}

/** The --timeout of `raft bench`. */
export const ENTRY_TIMEOUT_FLAG = value(
  "TIME",
  "Time to wait for each entry to be acknowledged",
  formatDurationArgument(BENCH.entryTimeoutMs),
);

/** The common flags that the environment may give as well. */
export const FLAG_ENVIRONMENT: Readonly<Record<string, string>> = {
  cluster: "RAFT_CLUSTER",
  "key-file": "RAFT_KEY_FILE",
  peers: "RAFT_PEERS",
  timeout: "RAFT_TIMEOUT",
  "data-dir": "RAFT_DATA_DIR",
  "log-level": "RAFT_LOG_LEVEL",
  "log-format": "RAFT_LOG_FORMAT",
};

/** Tests move the shared multicast port; people have no reason to. */
export const MULTICAST_PORT_VARIABLE = "RAFT_MULTICAST_PORT";
/** Tests stay on this machine: "1" keeps nodes and clients on loopback. */
export const LOOPBACK_VARIABLE = "RAFT_LOOPBACK";
