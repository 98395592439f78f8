/** Purpose. */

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
  withDefault,
  text as textUpTo,
  type ValueOf,
  jsonKey,
  jsonValues,
} from "../base/schema.ts";
import { printable } from "../base/text.ts";
import { address, configuration, retentionPolicy, predecessor } from "./schemas.ts";

const MAX_PEERS = 1_024;
export const MAX_WARNINGS = 8;
export const MAX_TEXT_CHARACTERS = 4_096;
export const messageText = textUpTo(MAX_TEXT_CHARACTERS);
/** Several of them, each harmless by itself. */
const multilineText = transform(
  rawText(MAX_TEXT_CHARACTERS),
  (value) => value.split("\n").map(printable).join("\n"),
  (value) => value,
);

/** A process of a restored or recovered cluster that ran under the ID of one of our members. */
const successorNode = struct({
  clusterId: id16,
  userHost: messageText,
  dataDir: nullable(messageText),
});
export type SuccessorNode = ValueOf<typeof successorNode>;

/** What a node knows of another one. */
const peerReport = struct({
  id: nodeId,
  incarnation: nullable(id16),
  userHost: nullable(messageText),
  address: nullable(address),
  rttMs: nullable(finiteNumber),
  /** Since the last datagram from it; null: never heard. */
  lastContactMs: nullable(finiteNumber),
  lastContactWallMs: jsonKey("lastHeardWallMs", nullable(finiteNumber)),
  /** It said goodbye and was not heard since. */
  stopped: bool,
  /** Where its data is; null: in the usual place, or nobody knows. */
  dataDir: nullable(messageText),
  /** The highest index that it was seen to hold durably; null: nothing seen. */
  matchIndex: nullable(uint),
  term: nullable(uint),
  /** In the configuration, or a stranger that waits outside. */
  member: bool,
  /** Set if the last process that was seen under this ID belonged to a successor cluster. */
  successor: withDefault<SuccessorNode | undefined>(successorNode, undefined),
});
export type PeerReport = ValueOf<typeof peerReport>;

const diskUsage = struct({
  freeBytes: uint,
  diskBytes: uint,
  logBytes: uint,
  fullInMs: nullable(finiteNumber),
  /** When all old entries had been read from it, the last time since the start; null: not yet. */
  scrubbedMs: withDefault(nullable(finiteNumber), null),
});
const UNKNOWN_DISK_USAGE = {
  freeBytes: 0,
  diskBytes: 0,
  logBytes: 0,
  fullInMs: null,
  scrubbedMs: null,
};
export const NO_RETENTION_POLICY = { index: 0, policy: { bytes: null, ageMs: null } };

/** The conditions that keep a running member from counting toward fault tolerance. */
const health = struct({
  /** The age of the oldest unfinished disk write, or 0 if there is none. */
  writePendingMs: finiteNumber,
  /** Whether its log differs from another member's at a committed index. */
  diverged: bool,
  /** Whether it withholds its vote because a recovered cluster has replaced its own. */
  superseded: bool,
  /** Whether its log has corrupt entries that are not repaired yet. */
  corrupt: bool,
  /** Whether a segment header and its copy are both corrupt, which cannot be repaired. */
  corruptHeader: bool,
  /** The first index after all corrupt segments. Null if there are none or the active segment is
   *  among them. */
  intactFrom: nullable(uint),
  /** On the leader, the followers that lack entries, and for how long each has acknowledged
   *  none. */
  stalledPeers: list(struct({ id: nodeId, stalledMs: finiteNumber }), MAX_MEMBERS),
});
export type NodeHealth = ValueOf<typeof health>;

/** One node's own view of itself and of the others. It travels as JSON, whose unknown names are
 *  left out: a report from a newer node reads as far as this one understands it. */
export const nodeReport = struct({
  cluster: messageText,
  auth: choice("open", "key"),
  clusterId: nullable(id16),
  createdAtMs: jsonKey("foundedMs", nullable(finiteNumber)),
  /** Tells where its log has no entries. */
  predecessor: jsonKey("parent", withDefault(nullable(predecessor), null)),
  /** So many voters had the cluster on whose log this one was founded, as far as that is kept; 0:
   *  nobody knows. */
  predecessorVoters: jsonKey("parentVoters", withDefault(uint, 0)),
  id: nodeId,
  incarnation: id16,
  bootId: id16,
  version: messageText,
  /** waiting: before founding; outside: founded elsewhere, not (or no longer) a member here. */
  state: jsonValues(choice("waiting", "non-member", "member"), { "non-member": "outside" }),
  role: choice("follower", "pre-candidate", "candidate", "leader"),
  term: uint,
  votedFor: nullable(nodeId),
  leader: nullable(nodeId),
  leaderSinceMs: nullable(finiteNumber),
  /** Of the entries that are kept. */
  firstIndex: uint,
  lastIndex: uint,
  /** Of its last entry: whose log is more complete. */
  lastTerm: withDefault(uint, 0),
  commitIndex: uint,
  /** What is to be kept, and the index of the record that says so; 0: none does. */
  retention: jsonKey(
    "keep",
    withDefault(
      struct({ index: uint, policy: jsonKey("rule", retentionPolicy) }),
      NO_RETENTION_POLICY,
    ),
  ),
  configuration: nullable(configuration),
  initialVoters: jsonKey("founders", list(nodeId, MAX_MEMBERS)),
  syncMs: nullable(finiteNumber),
  /** The longest time since its start in which nothing left it, though something was due. */
  longestPauseMs: finiteNumber,
  address,
  userHost: messageText,
  uptimeMs: finiteNumber,
  executable: messageText,
  /** Why it does not vote (damage, divergence, lost data), or null. */
  votingDisabledReason: jsonKey("mute", nullable(messageText)),
  /** It does not vote because its disk lost what it had acknowledged: it must be replaced. */
  lostData: bool,
  networkDisk: bool,
  /** False while its disk has no room for more of the log. */
  acceptsEntries: bool,
  /** Where its data is: what is free of how much, 0 if nobody can tell; what the log's records
   *  take; and how long there is room if the log goes on growing, null: not foreseeable. */
  disk: withDefault(diskUsage, UNKNOWN_DISK_USAGE),
  /** Where its data is; null: in the usual place. */
  dataDir: nullable(messageText),
  /** The absolute path of its data directory; undefined if the node runs an older release. */
  dataPath: withDefault<string | undefined>(messageText, undefined),
  /** The successor cluster for which it withholds its vote, if any. */
  awaitedSuccessor: withDefault<string | undefined>(id16, undefined),
  /** What stands in its way and only it can see, in sentences. */
  warnings: jsonKey("troubles", withDefault(list(multilineText, MAX_WARNINGS), [])),
  peers: list(peerReport, MAX_PEERS),
  /** Undefined if the node is not a member or runs an older release. */
  health: withDefault<NodeHealth | undefined>(health, undefined),
});
export type NodeReport = ValueOf<typeof nodeReport>;
