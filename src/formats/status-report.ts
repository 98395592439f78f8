/**
 * Defines the status report, in which a node describes itself and its peers for `raft status`.
 *
 * The report is sent as JSON, also between processes of different releases during a rolling
 * upgrade. A field that a later release adds must therefore be `optional`.
 */

import { MAX_MEMBERS } from "../base/limits.ts";
import {
  choice,
  transform,
  uint,
  finiteNumber,
  bool,
  id16,
  list,
  nullable,
  nodeId,
  rawText,
  struct,
  optional,
  text,
  type ValueOf,
} from "../base/schema.ts";
import { printable } from "../base/text.ts";
import { logPoint } from "./revocations.ts";
import { address, configuration, retentionPolicy, predecessor } from "./schemas.ts";
import { storeState } from "./store-log.ts";

const MAX_PEERS = 1_024;
const MAX_SERVICES = 16;
/** The limit on the results and on the latency buckets in the statistics of one method. */
const MAX_LABEL_VALUES = 64;
/** The maximum number of warnings in one status report. */
export const MAX_WARNINGS = 8;
/** The maximum number of certificates in the report of one service. */
export const MAX_CERTIFICATES = 8;
/** The maximum number of clients with the previous key that a node or a service names. */
export const MAX_NAMED_CLIENTS = 8;
/** The fingerprint that stands for the lack of a cluster key. */
export const NO_KEY_FINGERPRINT = "none";
/** The maximum length of a text field in a request, a response or a status report. */
export const MAX_TEXT_CHARACTERS = 4_096;
/** The schema for one line of text that is safe to print on a terminal. */
export const messageText = text(MAX_TEXT_CHARACTERS);
/** The schema for text that keeps its line breaks, but has all other control characters escaped. */
const multilineText = transform(rawText(MAX_TEXT_CHARACTERS), toReportText, (value) =>
  value.slice(0, MAX_TEXT_CHARACTERS),
);

/** Escapes all control characters except line breaks, and cuts the text to fit into a report. */
export function toReportText(value: string): string {
  const lines = value.slice(0, MAX_TEXT_CHARACTERS).split("\n");
  return lines.map(printable).join("\n").slice(0, MAX_TEXT_CHARACTERS);
}

const successorNode = struct({
  clusterId: id16,
  userHost: messageText,
});
/** A node of a restored or recovered cluster that has used the ID of a member of this cluster. */
export type SuccessorNode = ValueOf<typeof successorNode>;

/** The information that the reporting node has about one of its peers. */
const peerReport = struct({
  id: nodeId,
  incarnation: nullable(id16),
  userHost: nullable(messageText),
  address: nullable(address),
  rttMs: nullable(finiteNumber),
  /** The time since the last datagram from the peer. Null if none has been received. */
  lastContactMs: nullable(finiteNumber),
  /** The wall-clock time of the last datagram from the peer. Null if none has been received. */
  lastContactWallMs: nullable(finiteNumber),
  /** True if the peer announced its shutdown and has sent nothing since. */
  stopped: bool,
  /** The highest index that the peer is known to have persisted. Null if it is unknown. */
  matchIndex: nullable(uint),
  term: nullable(uint),
  /** True if the peer is in the cluster's configuration, and false if it is a non-member. */
  member: bool,
  /** Set if the last process with this node ID belonged to a restored or recovered cluster. */
  successor: optional(successorNode),
});
/** The part of a status report that describes one peer of the reporting node. */
export type PeerReport = ValueOf<typeof peerReport>;

/** The limits on the size of a log whose key-value store has been used. */
const storeSpace = struct({
  /** The free space that only snapshots may use. */
  headroomBytes: uint,
  /** The size that the log can reach before the leader trims or cleans it. */
  limitBytes: uint,
  /** The part of the log that the store needs. */
  retention: struct({
    firstIndex: uint,
    retainedBytes: uint,
    isIncomplete: bool,
  }),
});

const diskUsage = struct({
  /** The free space on the disk of the data directory, or 0 if it is unknown. */
  freeBytes: uint,
  /** The total size of the disk of the data directory, or 0 if it is unknown. */
  diskBytes: uint,
  /** The total size of the records in the log. */
  logBytes: uint,
  /** The estimated time until the growing log fills the disk. Null if there is no estimate. */
  fullInMs: nullable(finiteNumber),
  /** The wall-clock end of the last check of the log for corruption. Null if none has ended. */
  scrubbedMs: nullable(finiteNumber),
  /** The effect of the key-value store on the disk space. Undefined if it has never been used. */
  store: optional(storeSpace),
});
/** The value of a report's `retention` field if no retention policy has been set. */
export const NO_RETENTION_POLICY = { index: 0, policy: { bytes: null, ageMs: null } };

/** The conditions that prevent a running member from counting toward fault tolerance. */
const health = struct({
  /** The age of the oldest unfinished disk write, or 0 if there is none. */
  writePendingMs: finiteNumber,
  /** True if the node's log differs from another member's log at a committed index. */
  diverged: bool,
  /** True if the node withholds its vote because a recovered cluster has replaced its cluster. */
  superseded: bool,
  /** True if the node's log has corrupt entries that have not been repaired yet. */
  corrupt: bool,
  /** True if a segment header and its spare copy are both corrupt, which cannot be repaired. */
  corruptHeader: bool,
  /**
   * The first index after all corrupt segment files. Null if no segment is corrupt, or if the
   * segment that is being written is corrupt.
   */
  intactFrom: nullable(uint),
  /**
   * The followers that lack entries, each with the time since it last acknowledged any. For a
   * voter, it is the time since the oldest of them was committed, if that is longer. Only the
   * leader fills in this list.
   */
  stalledPeers: list(struct({ id: nodeId, stalledMs: finiteNumber }), MAX_MEMBERS),
  /** The format version of the node's log. */
  format: uint,
});
/** The part of a status report that lists problems that reduce the cluster's fault tolerance. */
export type NodeHealth = ValueOf<typeof health>;

const lastBackup = struct({
  /** The index and the timestamp of the entry that reports the backup. */
  index: uint,
  timeMs: uint,
  /** The time since then by the cluster's clock. It is negative if that clock has gone back. */
  ageMs: finiteNumber,
});
/** The last complete backup of the cluster, according to one node's log. */
export type LastBackup = ValueOf<typeof lastBackup>;

const storeUsage = struct({
  /** The size of the current keys, values and leases. The history does not count. */
  dataBytes: uint,
  /** The limit on `dataBytes`. */
  quotaBytes: uint,
  /** True if the largest valid write no longer fits. Smaller writes may still succeed. */
  isRefusingWrites: bool,
  keys: uint,
  leases: uint,
  /** The number of watches that this service serves. */
  watches: uint,
  /** The memory of the service's machine in bytes, or its control group's limit if lower. */
  memoryLimitBytes: uint,
});
/** The size of the key-value store, according to one node's replica of it. */
export type StoreUsage = ValueOf<typeof storeUsage>;

const certificateReport = struct({
  /** "cert" for the file of `--tls-cert`, and "ca" for that of `--tls-ca`. */
  file: choice("cert", "ca"),
  subject: messageText,
  validFromMs: finiteNumber,
  validToMs: finiteNumber,
  /** True if every client depends on the certificate, and false for one of several trusted CAs. */
  isRequired: bool,
});
/** The dates of one certificate from an operator's files, as Unix time in milliseconds. */
export type CertificateReport = ValueOf<typeof certificateReport>;

/** The facts about a TLS port that only a comparison with the cluster's clocks or log can judge. */
const tlsReport = struct({
  /** The operator's certificates that are most urgent. Empty if the server issues its own. */
  certificates: list(certificateReport, MAX_CERTIFICATES),
  /** The reason if the port has recently rejected a client's certificate for its dates. */
  dateRejection: nullable(choice("expired", "premature")),
  /** The end of the log whose revocations the port enforces. Undefined until it has a list. */
  revocationsAt: optional(logPoint),
  /** During a rotation, the names of recent clients with a certificate of the old cluster key. */
  previousKeyClients: optional(list(messageText, MAX_NAMED_CLIENTS)),
});
/** The part of a service's report that describes its TLS port. */
export type TlsReport = ValueOf<typeof tlsReport>;

/** The fields of a service's report that the service supplies itself. */
export const serviceStatusFields = {
  /** The URL of the service's TCP port, or null if it has none. */
  address: nullable(messageText),
  /**
   * A service is "loading" while it reads the store or is seconds behind the log, and "waiting"
   * while it finds no quorum.
   */
  state: choice("starting", "loading", "waiting", "serving", "down"),
  /** A message that says why the service is down, with the remedy on further lines, or null. */
  problem: nullable(multilineText),
  /** Messages like `problem`, about problems in spite of which the service serves its clients. */
  warnings: list(multilineText, MAX_WARNINGS),
  /**
   * The clients that can reach the data through the etcd or HTTP port: those with a "certificate"
   * or the bearer "token", "local" users (see `checksUsers`), or with `--etcd-insecure` everyone
   * ("insecure"). Null if the service has no such port, or is not running.
   */
  access: nullable(choice("certificate", "token", "local", "insecure")),
  /**
   * True if a "local" port looks up the user of each client, and applies base/access.ts. Otherwise,
   * it serves every user of its machine, even if the cluster has a cluster key.
   */
  checksUsers: optional(bool),
  /** Null unless the service has a port with TLS. */
  tls: nullable(tlsReport),
  /** Null unless the service has loaded the key-value store. */
  store: nullable(storeUsage),
  /** Set if the store service is down because it cannot use a command or a snapshot in the log. */
  stoppedAt: nullable(
    struct({
      /** The index of the command, or of the snapshot record. */
      index: uint,
      /** The highest value of `raft restore --to` that leaves that entry out. */
      restoreIndex: uint,
    }),
  ),
};

const serviceReport = struct({
  kind: choice("store", "http", "ui"),
  ...serviceStatusFields,
  /** The number of times that the node has restarted the service. */
  restarts: uint,
});
/** The state of a service, which is a process that a node runs for its clients. */
export type ServiceReport = ValueOf<typeof serviceReport>;

/** The schema of {@link StoreRequestStats}. */
export const storeRequestStats = struct({
  /** "etcd" for the etcd port, and "native" for `raft kv` and `client.kv`. */
  api: choice("etcd", "native"),
  method: messageText,
  /** The number of requests by result, which is "ok" or the kind of failure. */
  results: list(struct({ result: messageText, count: uint }), MAX_LABEL_VALUES),
  /** The time from each request to its response, in milliseconds, as in a `Histogram`. */
  latency: struct({
    bounds: list(finiteNumber, MAX_LABEL_VALUES),
    counts: list(uint, MAX_LABEL_VALUES),
    sum: finiteNumber,
  }),
});
/** The requests of one method that a store service has completed. Only the metrics show them. */
export type StoreRequestStats = ValueOf<typeof storeRequestStats>;

const keyReport = struct({
  /** The fingerprint of the node's newest cluster key. */
  current: messageText,
  /** The fingerprint of the cluster key that the node also accepts during a rotation, or null. */
  previous: nullable(messageText),
  /** The key file that the node watches, which may not exist yet. Null inside a program. */
  file: nullable(messageText),
  /** True if the node does not use the present content of that file. */
  isFileRejected: bool,
  /** The IP addresses of the clients that have recently used the previous cluster key. */
  previousKeyHosts: list(messageText, MAX_NAMED_CLIENTS),
  /** The nodes of this cluster whose beacons show a cluster key that this node does not accept. */
  otherKeys: optional(
    list(struct({ id: nodeId, fingerprint: messageText, hasLeader: bool }), MAX_MEMBERS),
  ),
  /** True if the node has taken a step of a key rotation that its key file has missed. */
  isFileOutdated: optional(bool),
});
/** The part of a status report that describes the cluster keys that a node accepts. */
export type KeyReport = ValueOf<typeof keyReport>;

/**
 * The schema of a status report. The decoder ignores unknown keys, so it can read the report of a
 * newer release.
 */
export const nodeReport = struct({
  cluster: messageText,
  /** The value is "key" if the cluster has a cluster key, and "none" if it is unauthenticated. */
  auth: choice("none", "key"),
  clusterId: nullable(id16),
  /** The wall-clock time at which this node learned that the cluster was bootstrapped. */
  createdAtMs: nullable(finiteNumber),
  /**
   * The log from which the cluster was restored or recovered, which locates the skipped indexes.
   */
  predecessor: nullable(predecessor),
  /**
   * The number of voters in the cluster from which this one was restored or recovered. It is 0 if
   * that is unknown.
   */
  predecessorVoters: uint,
  id: nodeId,
  incarnation: id16,
  bootId: id16,
  version: messageText,
  /**
   * The state is "waiting" before bootstrap, and "non-member" if the cluster's configuration does
   * not include this node.
   */
  state: choice("waiting", "non-member", "member"),
  role: choice("follower", "pre-candidate", "candidate", "leader"),
  term: uint,
  votedFor: nullable(nodeId),
  leader: nullable(nodeId),
  /** The time that has passed since the current leader became known to this node. */
  leaderSinceMs: nullable(finiteNumber),
  /** The index from which the log has entries of all kinds. */
  firstIndex: uint,
  /** The index from which it has all user entries. It is below `firstIndex` after a cleaning. */
  firstRetainedIndex: uint,
  /** An upper bound for the index of the last user entry that has been trimmed. */
  lastTrimmedClientIndex: uint,
  lastIndex: uint,
  /**
   * The term of the last entry. With `lastIndex`, it shows which log is more up to date (§5.4.1).
   */
  lastTerm: uint,
  commitIndex: uint,
  /**
   * The retention policy, and the index of the entry that set it. The index is 0 if none is set.
   */
  retention: struct({ index: uint, policy: retentionPolicy }),
  /** The size above which the log is cleaned. Undefined if the policy has a size limit. */
  defaultLimitBytes: optional(uint),
  configuration: nullable(configuration),
  /** The IDs of the nodes that bootstrap the cluster. */
  initialVoters: list(nodeId, MAX_MEMBERS),
  /** The recent duration of a disk sync on this node. */
  syncMs: nullable(finiteNumber),
  /** The longest time for which the node's event loop has stalled while it had work to do. */
  longestPauseMs: finiteNumber,
  /** The node's election timeout. Undefined for a non-member. */
  electionTimeout: optional(
    struct({ currentMs: finiteNumber, configuredMs: finiteNumber, reason: nullable(messageText) }),
  ),
  address,
  userHost: messageText,
  uptimeMs: finiteNumber,
  executable: messageText,
  /** The reason why the node does not vote, such as a corrupt log. Null if the node can vote. */
  votingDisabledReason: nullable(messageText),
  /** True if the node's disk has lost acknowledged entries, so that the member must be replaced. */
  lostData: bool,
  /** True if the data directory is on a network file system. */
  networkDisk: bool,
  /** False if the node's disk has too little free space for new entries. */
  acceptsEntries: bool,
  /** The size of the log and the free space on the disk that holds it. */
  disk: diskUsage,
  /** The node's data directory, or null if the node uses the default directory. */
  dataDir: nullable(messageText),
  /** The absolute path of the data directory. */
  dataPath: messageText,
  /** True if the node belongs to a demo (`raft up --local`), and otherwise undefined. */
  isInLocalCluster: optional(bool),
  /** True if the node runs with `--insecure`, and otherwise undefined. */
  isInsecure: optional(bool),
  /** The ID of the restored or recovered cluster because of which the node withholds its vote. */
  awaitedSuccessor: optional(id16),
  /**
   * The ID of an absent member that had the address from which the status request came. It is set
   * only if the node refuses that address the data.
   */
  absentMemberId: optional(nodeId),
  /** One line that says why the node serves no client, if it knows that it is not a member. */
  exclusion: optional(messageText),
  /** The problems that only this node can detect, each with its type of diagnostic and message. */
  warnings: list(struct({ type: messageText, text: multilineText }), MAX_WARNINGS),
  peers: list(peerReport, MAX_PEERS),
  /** The problems that reduce fault tolerance. Undefined for a non-member. */
  health: optional(health),
  /** Where the key-value store begins, as of `commitIndex`. Undefined for a non-member. */
  storeState: optional(storeState),
  /**
   * The index of the last client entry up to `commitIndex`, or 0 if there is none. Undefined for a
   * non-member, and if corruption hides part of the log.
   */
  lastClientIndex: optional(uint),
  /**
   * The number of requests that this process has committed as leader, and the sum of their times
   * from the append to the commit. Undefined for a non-member.
   */
  commitLatency: optional(struct({ count: uint, sumMs: finiteNumber })),
  /** The node's wall clock. Undefined for a non-member. */
  clock: optional(
    struct({
      /** The time at which the node made this report, as Unix time in milliseconds. */
      wallMs: finiteNumber,
      /** The newest timestamp in the log if it suggests that the clock was set back, or null. */
      laterLogTimeMs: nullable(finiteNumber),
    }),
  ),
  /** The last complete backup. Undefined if there has been none, and for a non-member. */
  lastBackup: optional(lastBackup),
  /** The cluster keys that the node accepts. */
  keys: optional(keyReport),
  /** The node's services. Undefined for a node inside a program. */
  services: optional(list(serviceReport, MAX_SERVICES)),
});
/** One node's view of itself and of its peers. */
export type NodeReport = ValueOf<typeof nodeReport>;
