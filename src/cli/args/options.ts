/**
 * Declares all command-line options in one table, with their defaults, limits and environment
 * variables. The parser, the help and the shell completion all use these declarations.
 */

import type { ArgDef } from "citty";
import { DISCOVERY_PORT, defaultPort } from "../../base/hosts.ts";
import {
  MAX_ENTRY_BYTES,
  MAX_MEMBERS,
  MAX_NODE_ID,
  DEFAULT_TTL_MS,
  MAX_TTL_MS,
  MIN_TTL_MS,
} from "../../base/limits.ts";
import { DEFAULT_VOTER_COUNT } from "../../base/peer-spec.ts";
import { formatDurationArgument } from "../../base/parse.ts";
import { MIN_BENCH_ENTRY_BYTES } from "../../bench/entry-format.ts";
import { DEFAULT_CALL_TIMEOUT_MS, DEFAULT_SEND_TIMEOUT_MS } from "../../client/timeouts.ts";
import {
  CLUSTER_VARIABLE,
  KEY_FILE_VARIABLE,
  PEERS_VARIABLE,
  DEFAULT_CLUSTER,
} from "../../client/lookup/variables.ts";
import { DEFAULT_TIMINGS } from "../../node/types.ts";
import { LOOPBACK_DATAGRAM_BYTES, NETWORK_DATAGRAM_BYTES } from "../../base/os/host.ts";
import { SCENARIO_NAMES } from "../../teaching/playground/lessons.ts";
import { RUN_LIMITS } from "../../teaching/playground/run.ts";

/** An option, declared as a citty argument. Values remain text until a command reads them. */
export type FlagDefinition = ArgDef & {
  readonly description: string;
  readonly alias?: string;
  /** The value of the option if it is given without one. By default, a value is required. */
  readonly impliedValue?: string;
  /** True if the option may be given several times. See `ArgumentReader.readAll`. */
  readonly isRepeatable?: boolean;
} & (
    | { readonly type: "boolean" }
    | {
        readonly type: "string";
        readonly valueHint: string;
        /** The default as the help shows it, or a text that starts with "required". This is not
         *  citty's `default`, which would take precedence over the environment variable. */
        readonly defaultText: string;
        /** The values that the shell completion offers, if there are only a few. */
        readonly valueChoices?: readonly string[];
      }
  );

function valueFlag(
  valueHint: string,
  description: string,
  defaultText: string | number,
  alias?: string,
) {
  const aliasField = alias === undefined ? {} : { alias };
  const type = "string" as const;
  return { type, valueHint, description, defaultText: String(defaultText), ...aliasField };
}

function booleanFlag(description: string, alias?: string) {
  return { type: "boolean" as const, description, ...(alias === undefined ? {} : { alias }) };
}

/** The TCP port on which etcd clients expect a server. */
export const DEFAULT_ETCD_PORT = 2_379;

/** The defaults of `raft simulate`. */
export const SIMULATE = { defaultNodes: 3, defaultEntries: 10 } as const;

/** The defaults and limits of `raft bench`. */
export const BENCH = {
  /** The default number of entries in flight, across all clients. */
  defaultOutstanding: 64,
  maxOutstanding: 100_000,
  /** The maximum total size of the entries in flight, which is the client library's queue limit. */
  maxOutstandingBytes: 64 << 20,
  defaultEntryBytes: 100,
  defaultSeconds: 5,
  minSeconds: 0.1,
  maxSeconds: 3_600,
  maxClients: 10_000,
  /** The maximum value of --rate, in entries per second. */
  maxRate: 1_000_000,
  /**
   * The default time to wait for each entry. It is long, so that a leader change does not fail the
   * benchmark.
   */
  defaultEntryTimeoutMs: 30_000,
} as const;

/** All options, by name without the dashes. A command for which a description or default is not
 *  accurate overrides it in its own `args`. */
export const FLAGS = {
  // Options of many commands.
  cluster: valueFlag(
    "NAME",
    "Name of the cluster",
    `the name stored in the key file; without a key file, the cluster of your running nodes on this machine, or else of your stopped ones; if there is none, "${DEFAULT_CLUSTER}"`,
  ),
  "key-file": valueFlag(
    "FILE",
    "File that contains the cluster key. If there is no key file, raft uses no authentication",
    "the first file named raft.key in /etc/raft/CLUSTER, the executable's directory, or ~/.config/raft on Linux",
  ),
  peers: valueFlag(
    "HOST,...",
    "Nodes to contact directly if multicast discovery cannot reach them, each as HOST, HOST:PORT or ID=HOST:PORT. Write an IPv6 address as [2001:db8::7]:7401",
    "none",
  ),
  timeout: valueFlag(
    "TIME",
    "Time to wait for the cluster to respond",
    formatDurationArgument(DEFAULT_CALL_TIMEOUT_MS),
  ),
  "data-dir": valueFlag(
    "DIR",
    "Data directory of the node",
    "~/.local/state/raft/CLUSTER/ID on Linux",
  ),
  verbose: booleanFlag("Print a stack trace after an internal error", "v"),
  json: booleanFlag("Print the result, or the error, as one JSON object"),
  yes: booleanFlag("Do not ask for confirmation"),
  // Options of `raft up` and its services.
  "log-level": valueFlag("LEVEL", "Minimum level to log: error, warn, info or debug", "info"),
  "log-format": valueFlag("FORMAT", "Log format: text, or json for one object per line", "text"),
  // Options of `raft up`.
  id: valueFlag(
    "N",
    `ID of this node, from 1 to ${MAX_NODE_ID} and unique in the cluster`,
    "required unless --local is given",
  ),
  local: valueFlag(
    "N",
    "Run a cluster of N nodes in this terminal. Other machines cannot connect to these nodes",
    "none",
  ),
  size: valueFlag(
    "N",
    `Number of voters in a new cluster, at most ${MAX_MEMBERS}. Their IDs are 1 to N. Used only at bootstrap`,
    DEFAULT_VOTER_COUNT,
  ),
  voters: valueFlag(
    "ID,...",
    "IDs of the voters in a new cluster, such as 1,2,5. Used only at bootstrap",
    "the IDs 1 to N, where N is --size; without --size, this node and its --peers, if each has an ID and they are at least three nodes",
  ),
  "join-only": booleanFlag(
    "Never bootstrap a cluster: without data, wait to be added to the existing one. Set it on every node once the cluster has formed. Overrides --size and --voters, and has no effect on a node with data or with --local",
  ),
  listen: valueFlag(
    "HOST",
    "IP address or host name to listen on. '::' or an IPv6 address makes the node use IPv6 instead of IPv4",
    "all IPv4 addresses",
  ),
  port: valueFlag(
    "PORT",
    "UDP port to listen on",
    `${DISCOVERY_PORT} + the node ID; if that port is not available, a free port from ${defaultPort(1)} to ${defaultPort(99)}`,
  ),
  http: valueFlag(
    "[HOST:]PORT",
    "Serve the HTTP API on this port. Without HOST, only this machine can connect. HOST is the address to listen on, such as 0.0.0.0, or [::] for both IPv6 and IPv4. Other machines can then read /status and the metrics; to let them access the log too, add --http-token-file",
    "none",
  ),
  "http-token-file": valueFlag(
    "FILE",
    "File with a bearer token that HTTP clients must send to access the log. Without a token, only this machine can access the log over HTTP",
    "none",
  ),
  "http-tls": booleanFlag(
    "Serve the HTTP API with mutual TLS. A client certificate then gives access to the log from any machine",
  ),
  "http-kv": booleanFlag(
    "Also serve the key-value store over HTTP, at /kv. Every HTTP client that can access the log can then read and write all keys",
  ),
  etcd: valueFlag(
    "[HOST:]PORT",
    `Open this port for etcd clients. Without a value, it is ${DEFAULT_ETCD_PORT}; 0 means any free port. Without HOST, only this machine can connect, in plain text. With a HOST such as 0.0.0.0, or [::] for both IPv6 and IPv4, the port requires mutual TLS`,
    "none",
  ),
  "etcd-advertise": valueFlag(
    "URL,...",
    "URL by which etcd clients reach this server, such as https://etcd1:2379. It appears in the member list and in the server's certificate",
    "the addresses on which the server listens",
  ),
  "port-lock": valueFlag(
    "FILE",
    "Share the etcd port with the other store services that lock this file",
    "none",
  ),
  insecure: booleanFlag(
    "Without a cluster key, let every machine and every user read and write the data",
  ),
  "etcd-insecure": booleanFlag(
    "Serve etcd clients on the network without TLS, so that anyone can read and write all keys",
  ),
  "tls-cert": valueFlag(
    "FILE",
    "Your own server certificate in PEM format. It needs --tls-key, --tls-ca and a cluster key. The three files are reloaded when they change",
    "a certificate issued from the cluster key",
  ),
  "tls-key": valueFlag("FILE", "Private key of --tls-cert", "none"),
  "tls-ca": valueFlag(
    "FILE",
    "Certificates of the CAs whose clients get access",
    "the CA of the cluster key",
  ),
  ui: booleanFlag(
    "Serve the page of `raft ui` to this machine, and log its address. No browser is opened",
  ),
  "ui-port": valueFlag(
    "PORT",
    "With --ui, the TCP port on which to serve the page",
    "a free port, which changes with every start",
  ),
  "proxy-origin": valueFlag(
    "ORIGIN",
    "Origin of a reverse proxy on this machine that may serve the page, such as https://lab.example. The page still needs its token",
    "none",
  ),
  detach: booleanFlag(
    "Run the node in the background, print its process ID, and write its output to a file next to the data directory",
    "d",
  ),
  "print-systemd-unit": booleanFlag(
    "Print a hardened systemd unit and the commands that install it, instead of starting the node",
  ),
  mtu: valueFlag(
    "BYTES",
    "Maximum size of a UDP datagram; clients adopt it",
    `${NETWORK_DATAGRAM_BYTES}, or ${LOOPBACK_DATAGRAM_BYTES} to a node on the same machine`,
  ),
  "heartbeat-interval": valueFlag(
    "TIME",
    "Time between the leader's heartbeats; must be the same on every node",
    formatDurationArgument(DEFAULT_TIMINGS.heartbeatMs),
  ),
  "election-timeout": valueFlag(
    "TIME",
    "Minimum time without a heartbeat before a follower starts an election; grows by itself after false alarms, and must be the same on every node",
    formatDurationArgument(DEFAULT_TIMINGS.electionMinMs),
  ),
  // Options of `raft send`.
  "if-last": valueFlag(
    "INDEX",
    "Append only if the last entry in the log has this index (compare-and-swap); 0 means that the log must be empty",
    "none",
  ),
  "request-id": valueFlag(
    "ID",
    "ID that makes the request safe to retry: requests with the same ID are applied only once. Choose your own, or use the ID that a failed send printed",
    "a new ID",
  ),
  file: valueFlag(
    "FILE",
    `Append the exact contents of this file as one entry of at most ${MAX_ENTRY_BYTES} bytes`,
    "none",
  ),
  quiet: booleanFlag("Print only errors", "q"),
  // Options of `raft log`.
  from: valueFlag("INDEX", "First index to print", "the oldest retained entry"),
  to: valueFlag("INDEX", "Last index to print", "the newest entry"),
  tail: valueFlag("N", "Print only the last N entries", "all entries", "n"),
  follow: booleanFlag("Keep running and print new entries as they are committed", "f"),
  all: booleanFlag("Also print internal entries, such as no-op entries and membership changes"),
  node: valueFlag(
    "ID",
    "Read from the node with this ID. The node first gets the commit index from the leader, so the result is up to date. --stale skips that step",
    "the leader, or any node with --stale",
  ),
  stale: booleanFlag(
    "Read without contacting the leader, which works without a quorum but may miss the newest entries. A restarted node can miss all of them until it hears from a leader, so --follow with --tail can then print old entries as new",
  ),
  offline: valueFlag(
    "DIR",
    "Read from a backup or from the data directory of a stopped node, instead of from a running cluster",
    "none",
  ),
  raw: booleanFlag("Print only the bytes of each entry, unescaped and followed by a newline"),
  // Options of `raft kv`.
  prefix: booleanFlag("For get, delete and watch: select all keys that start with KEY"),
  revision: valueFlag(
    "REVISION",
    "For get and list: read the store as it was at this revision",
    "the current revision",
  ),
  "keys-only": booleanFlag("For list: print the keys without their values"),
  start: valueFlag("KEY", "For list: print only this key and those after it", "none"),
  "start-base64": valueFlag("BASE64", "For list: like --start, with the key in base64", "none"),
  end: valueFlag("KEY", "For list: print only the keys before this one", "none"),
  limit: valueFlag("N", "For list: print at most this many keys", "unlimited"),
  "if-absent": booleanFlag("For put: store the value only if the key does not exist"),
  "if-value": valueFlag(
    "VALUE",
    "For put and delete: change the key only if it has this value (compare-and-swap)",
    "none",
  ),
  count: valueFlag("N", "For watch: exit after printing this many changes", "unlimited"),
  "if-revision": valueFlag(
    "REVISION",
    "For put and delete: change the key only if it was last written at this revision",
    "none",
  ),
  // Options of `raft lock`.
  ttl: valueFlag(
    "TIME",
    `Time to live of the lock, from ${formatDurationArgument(MIN_TTL_MS)} to ${formatDurationArgument(MAX_TTL_MS)}. If the holder does not renew the lock for this long, another client can take over`,
    formatDurationArgument(DEFAULT_TTL_MS),
  ),
  "no-wait": booleanFlag("Exit with code 124 instead of waiting if another client holds the lock"),
  restart: booleanFlag(
    "If the lock is lost, wait to acquire it again and then restart the command",
  ),
  // Options of `raft status`, `leader`, `stop`, `members`, `recover` and `key`.
  watch: booleanFlag("Refresh the status every second until you press Ctrl-C", "w"),
  check: booleanFlag("Exit with code 6 if the cluster is degraded, or 4 if it has no leader"),
  wait: booleanFlag("Wait until the cluster has a leader"),
  kill: booleanFlag(
    "End the node immediately, as in a crash, instead of shutting it down gracefully",
  ),
  learner: booleanFlag(
    "For `members add`: add the node as a learner, which replicates the log but does not vote until you promote it",
  ),
  "discard-corrupt": booleanFlag(
    "Recover even if entries of the log are corrupt or missing, which are then permanently lost",
  ),
  "ignore-network": booleanFlag(
    "Recover even if this machine is not connected to the network of the other members",
  ),
  "ignore-clock": booleanFlag(
    "Continue even if this machine's clock seems wrong. Revisions and fencing tokens may then repeat",
  ),
  "ignore-incomplete": booleanFlag(
    "Restore even if the backup lacks its newest files, or a part of the key-value store",
  ),
  "save-old": valueFlag(
    "DIR",
    "Copy the node's existing data to this new or empty directory before deleting it",
    "no copy",
  ),
  finish: booleanFlag(
    "For `key rotate`: check that every member has the new key, and remove the previous key from the key file",
  ),
  out: valueFlag("DIR", "For `key cert`: directory for the three files", "the working directory"),
  "read-only": booleanFlag("For `key cert`: allow reading and watching, but no change"),
  lifetime: valueFlag(
    "AGE",
    "For `key cert`: time until the certificate expires, such as 30m, 12h, 90d or 1y",
    "10y, which is the maximum",
  ),
  undo: booleanFlag(
    "For `key revoke`: remove the certificate from the list, so that it works again",
  ),
  // Options of `raft ui`.
  "no-open": booleanFlag("Print the address of the page, but do not open a browser"),
  // Options of `raft trim`.
  before: valueFlag("INDEX", "Delete all entries before this index", "required"),
  // Options of `raft simulate`.
  scenario: {
    ...valueFlag("NAME", "Run a scenario from the list in `raft help simulate`", "none"),
    valueChoices: SCENARIO_NAMES,
  },
  replay: valueFlag(
    "LINK",
    "Repeat the run in a link from the playground; put the link in quotes",
    "none",
  ),
  seed: valueFlag(
    "N",
    `Random seed, from 0 to ${RUN_LIMITS.seed}; the same seed and options repeat a run exactly`,
    "derived from the current time",
  ),
  nodes: valueFlag("N", `Number of nodes, from 1 to ${RUN_LIMITS.nodes}`, SIMULATE.defaultNodes),
  entries: valueFlag(
    "N",
    `Number of entries to append, at most ${RUN_LIMITS.entries}`,
    SIMULATE.defaultEntries,
  ),
  loss: valueFlag("RATE", "Fraction of datagrams to drop, such as 10% or 0.1", 0),
  duplicate: valueFlag("RATE", "Fraction of datagrams to deliver twice, such as 10% or 0.1", 0),
  reorder: valueFlag(
    "RATE",
    "Fraction of datagrams to deliver out of order, such as 10% or 0.1",
    0,
  ),
  crash: valueFlag(
    "N",
    `Number of times to crash and restart a node (the leader first), at most ${RUN_LIMITS.faults}`,
    0,
  ),
  partition: valueFlag(
    "N",
    `Number of times to disconnect a node from the others temporarily, at most ${RUN_LIMITS.faults}`,
    0,
  ),
  trace: booleanFlag("Print every message when it is delivered or dropped"),
  html: valueFlag("FILE", "Write the playground to one HTML file that works offline", "none"),
  // Options of `raft test`.
  part: valueFlag(
    "N",
    "Search only what part N of the guide asks for: 1 has elections and heartbeats, 2 adds commands, and 3 adds crashes",
    "the last part",
  ),
  skeleton: valueFlag(
    "NAME",
    "Print a file to start from: python, javascript or go for a program with empty handlers, or runner for a script that runs your program on real machines",
    "none",
  ),
  // Options of `raft bench`.
  outstanding: valueFlag(
    "N",
    `Number of entries in flight (sent but not yet acknowledged) across all clients. The maximum is ${BENCH.maxOutstanding} entries or ${BENCH.maxOutstandingBytes >> 20} MiB in total`,
    `${BENCH.defaultOutstanding}, or the number of clients if that is larger`,
  ),
  "entry-size": valueFlag(
    "BYTES",
    `Size of each entry, from ${MIN_BENCH_ENTRY_BYTES} to ${MAX_ENTRY_BYTES}`,
    BENCH.defaultEntryBytes,
  ),
  seconds: valueFlag(
    "N",
    `Duration of the measurement in seconds, from ${BENCH.minSeconds} to ${BENCH.maxSeconds}`,
    BENCH.defaultSeconds,
  ),
  clients: valueFlag(
    "N",
    `Number of clients to simulate, at most ${BENCH.maxClients}. Each has its own session, but all share one socket`,
    1,
  ),
  rate: valueFlag(
    "N",
    `Append N entries per second across all clients, without waiting for acknowledgments; at most ${BENCH.maxRate}`,
    "none",
  ),
} as const satisfies Record<string, FlagDefinition>;

/** Returns the definitions of the named options from {@link FLAGS}, for a command's `args`. */
export function pickFlags(
  ...names: readonly (keyof typeof FLAGS)[]
): Readonly<Record<string, FlagDefinition>> {
  return Object.fromEntries(names.map((name) => [name, FLAGS[name]]));
}

/** The --prefix option of `raft key cert`. That of `raft kv` has no value. */
export const CERTIFICATE_PREFIX_FLAG: FlagDefinition = {
  ...valueFlag(
    "PREFIX",
    "For `key cert`: allow only the keys that start with PREFIX. Repeat the option for several prefixes",
    "all keys",
  ),
  isRepeatable: true,
};

/** The --timeout option of commands that append entries. Its default outlasts a leader election. */
export const SEND_TIMEOUT_FLAG = valueFlag(
  "TIME",
  "Time to wait for the cluster to respond to each request",
  formatDurationArgument(DEFAULT_SEND_TIMEOUT_MS),
);

/**
 * Returns a copy of an option from {@link FLAGS} with a command's own description and default text.
 */
export function customFlag(
  name: keyof typeof FLAGS,
  description: string,
  defaultText?: string,
): FlagDefinition {
  return { ...FLAGS[name], description, ...(defaultText !== undefined && { defaultText }) };
}

/** The --timeout option of `raft bench`, which applies to each entry. */
export const ENTRY_TIMEOUT_FLAG = valueFlag(
  "TIME",
  "Time to wait for each entry to be acknowledged",
  formatDurationArgument(BENCH.defaultEntryTimeoutMs),
);

/** The environment variables that supply an option to every command that has it, by option. */
export const FLAG_VARIABLES: Readonly<Record<string, string>> = {
  cluster: CLUSTER_VARIABLE,
  "key-file": KEY_FILE_VARIABLE,
  peers: PEERS_VARIABLE,
  timeout: "RAFT_TIMEOUT",
  "data-dir": "RAFT_DATA_DIR",
  "log-level": "RAFT_LOG_LEVEL",
  "log-format": "RAFT_LOG_FORMAT",
};
