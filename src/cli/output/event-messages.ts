/** Turns the events of a node into log records: a stable name, a message and structured fields. */

import { familyOf, formatAddress, isLoopback } from "../../base/hosts.ts";
import { formatList, formatNodes } from "../../base/lists.ts";
import type {
  ClusterId,
  BootstrapRecord,
  RetentionPolicy,
  NodeId,
  WallMs,
} from "../../base/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import {
  formatResolution,
  type Diagnostic,
  formatDiagnostic,
} from "../../diagnostics/diagnostics.ts";
import { formatLatency } from "../../diagnostics/durations.ts";
import {
  advice,
  formatDayAndTime,
  formatEntryCount,
  lines,
  spellNumber,
  type PeerName,
  formatPeer,
  formatRemoteName,
  formatRetentionPolicy,
  shortId,
} from "../../diagnostics/format.ts";
import { commandMessageContext, type MessageContext } from "../../diagnostics/message-context.ts";
import type { Caller, NodeEvent, NoticeTopic } from "../../node/events.ts";
import type { AdminRequest } from "../../formats/permissions.ts";
import { indexGaps, successorStartIndex } from "../../formats/successor.ts";
import { formatRange } from "../../raft/reasons.ts";
import { DIAGNOSTIC_EVENTS, type EventName } from "./log-events.ts";
import { type LogMessage, textOf } from "./logger.ts";
import { formatCertificate } from "./revocations.ts";

/**
 * Converts a node event to log records. Returns no records if the event should not be logged, for
 * example because it repeats a recent message.
 */
export type EventFormatter = (event: NodeEvent, wallMs: WallMs) => readonly LogMessage[];

/**
 * The time for which an identical diagnostic or notice is not logged again. Several peers can cause
 * the same message.
 */
const REPEAT_INTERVAL_MS = 5_000;
/** The number of messages that are remembered in order to detect repetitions. */
const MAX_RECENT_MESSAGES = 64;
/**
 * The maximum number of rejected administrative requests that are logged per interval. The limit is
 * needed because a client without admin permission can cause any number of rejections.
 */
const MAX_LOGGED_REJECTIONS = 20;
const REJECTIONS_INTERVAL_MS = 10_000;

/** The node whose events are logged, and how it was started. */
interface EventContext extends MessageContext {
  readonly stopMethod: string;
  readonly isDemoChild: boolean;
}

/** The variants of `NodeEvent` that have one of the given types. */
type EventOf<Type extends NodeEvent["type"]> = Extract<NodeEvent, { readonly type: Type }>;

/**
 * Creates the function that converts the events of node `self` to log records.
 *
 * @param stopMethod - How the user stops the node: "Ctrl-C", or a command if the node has no
 *   terminal.
 * @param isDemoChild - True if `raft up --local` has started the node.
 */
export function createEventFormatter(
  self: NodeId,
  cluster: string,
  suggestions: CommandSuggestions,
  stopMethod = "Ctrl-C",
  isDemoChild = false,
): EventFormatter {
  const context: EventContext = {
    ...commandMessageContext(cluster, suggestions),
    self,
    stopMethod,
    isDemoChild,
  };
  const recentMs = new Map<string, WallMs>();
  const isNew = (record: LogMessage, wallMs: WallMs): boolean => {
    const message = textOf(record);
    if (Math.abs(wallMs - (recentMs.get(message) ?? -Infinity)) < REPEAT_INTERVAL_MS) return false;
    if (recentMs.size >= MAX_RECENT_MESSAGES) recentMs.clear();
    // A brief repetition has only the first line.
    for (const text of [message, ...message.split("\n", 1)]) recentMs.set(text, wallMs);
    return true;
  };
  const limitRejections = createRejectionLimit();
  let isNetworkDown = false;
  return (event, timeMs) => {
    if (event.type === "notice" && event.topic.startsWith("network "))
      isNetworkDown = event.topic === "network down";
    if (event.type === "diagnostic" && isNetworkDown && isNetworkSymptom(event.diagnostic))
      event = { ...event, isBrief: true };
    if (isDemoChild && isRoutineDemoEvent(event)) return [];
    const described =
      event.type === "started" ? describeStart(event, isDemoChild) : describe(event, context);
    const records = [described ?? []].flat().map((record) => ({ ...record, timeMs }));
    if (event.type === "diagnostic" || event.type === "notice")
      return records.filter((record) => isNew(record, timeMs));
    if (event.type === "admin" && event.outcome.type === "rejected")
      return records.flatMap((record) => limitRejections(record, timeMs));
    // After a recovery, forget the recent messages, so that a problem that returns is logged again.
    if (event.type === "quorum restored" || event.type === "peer recovered") recentMs.clear();
    return records;
  };
}

/** Reports whether a missing network explains a diagnostic. It does not affect loopback peers. */
function isNetworkSymptom(diagnostic: Diagnostic): boolean {
  if (diagnostic.type === "no quorum" || diagnostic.type === "unreachable")
    return diagnostic.peers.some(({ address }) => address !== null && !isLoopback(address.host));
  return diagnostic.type === "undiscovered" || diagnostic.type === "multicast blocked";
}

/**
 * Returns a filter that passes a limited number of log records per interval. The last record that
 * passes gets a notice that further records are omitted.
 */
function createRejectionLimit(): (record: LogMessage, wallMs: WallMs) => readonly LogMessage[] {
  let [sinceMs, count] = [-Infinity, 0];
  return (record, wallMs) => {
    if (Math.abs(wallMs - sinceMs) >= REJECTIONS_INTERVAL_MS) [sinceMs, count] = [wallMs, 0];
    count += 1;
    if (count !== MAX_LOGGED_REJECTIONS) return count < MAX_LOGGED_REJECTIONS ? [record] : [];
    const notice = `Many requests are being rejected, so further rejections are not logged for up to ${REJECTIONS_INTERVAL_MS / 1_000} s.`;
    return [{ ...record, message: `${record.message}\n${notice}` }];
  };
}

/**
 * Reports whether an event is not worth logging under `raft up --local`. Those nodes start
 * together, so they connect to each other almost immediately.
 */
function isRoutineDemoEvent(event: NodeEvent): boolean {
  const hasStartedWaiting =
    event.type === "diagnostic" &&
    event.diagnostic.type === "not bootstrapped" &&
    event.durationSeconds === 0;
  return event.type === "peer connected" || hasStartedWaiting;
}

const NOTICE_EVENTS: Readonly<Record<NoticeTopic, EventName>> = {
  "unsafe sync": "disk.sync_unsafe",
  "network down": "network.down",
  "network up": "network.up",
  "option ignored": "node.option_ignored",
  paused: "node.paused",
  recovery: "storage.recovery",
  "message rejected": "peer.message_rejected",
  "store service": "kv.failed",
};

const ROLE_MESSAGES = {
  voter: "this node is now a voter",
  joining: "this node is joining the cluster and becomes a voter once it has copied the log",
  learner: "this node is now a learner, which receives the log but does not vote",
} as const;

function record(event: EventName, message: string, fields: LogMessage["fields"] = {}): LogMessage {
  return { event, message, fields };
}

function describe(
  event: Exclude<NodeEvent, EventOf<"started">>,
  context: EventContext,
): LogMessage | null {
  switch (event.type) {
    case "notice":
      return record(NOTICE_EVENTS[event.topic], event.text);
    case "trace":
      return record(event.source === "message" ? "raft.message" : "raft.state", event.text);
    case "diagnostic":
      return record(
        diagnosticName(event.diagnostic),
        formatDiagnostic(event.diagnostic, context, event.durationSeconds),
        {
          ...diagnosticFields(event.diagnostic),
          durationMs: diagnosticDurationMs(event),
          ...(event.isBrief === true && { brief: true }),
        },
      );
    case "diagnostic resolved":
      return describeDiagnosticEnd(event.diagnostic, context);
    case "unclean shutdown":
      return describeUncleanShutdown(event);
    case "peer connected":
      return record(
        "peer.connected",
        `connected to ${formatPeer(event.peer, true)}`,
        peerFields(event.peer),
      );
    case "bootstrapped":
      return describeBootstrap(event);
    case "role changed":
      return record("member.role_changed", ROLE_MESSAGES[event.role], { role: event.role });
    case "members changed":
      return describeMembers(event);
    case "truncated":
      return describeTruncation(event, context.self);
    case "ready":
      return record("node.ready", formatReady(context));
    case "stopping":
      return describeShutdown(event);
    case "stop requested":
      return describeStopRequest(event, context.self);
    case "admin":
      return describeAdminRequest(event);
    case "trimmed":
      return record(
        "retention.trimmed",
        `trimmed the entries before index ${event.firstIndex}, as the retention policy requires`,
        { firstIndex: event.firstIndex },
      );
    case "cleaned":
      return record(
        "log.cleaned",
        `deleted the internal entries before index ${event.before}, which are no longer needed; all user entries remain`,
        { before: event.before },
      );
    case "peer recovered":
      return record(
        "peer.recovered",
        `node ${event.peer.id} is reachable again and has caught up (${event.reachableVoters} of ${event.voters} voters are reachable)`,
        { ...peerFields(event.peer), reachableVoters: event.reachableVoters, voters: event.voters },
      );
    case "timeout changed":
      return describeTimeout(event);
    default:
      return describeLeadership(event);
  }
}

function describeTimeout({
  currentMs,
  previousMs,
  reason,
}: EventOf<"timeout changed">): LogMessage {
  const change = `the election timeout from ${previousMs} ms to ${currentMs} ms`;
  const message =
    currentMs > previousMs
      ? `lengthened ${change}, because ${reason}`
      : `shortened ${change}, because the longest delays have not recurred`;
  const fields = { timeoutMs: currentMs, ...(reason !== null && { reason }) };
  return record("leader.timeout_changed", message, fields);
}

const HANDOVER_CAUSES = {
  "disk full": "this node's disk is full",
  "corrupt snapshot": "this node's snapshot is corrupt",
  "store service": "this node's store service is down, loading or not responding",
  "no commits": "this node has been unable to commit entries that another voter has synced",
} as const;

function describeLeadership(
  event: EventOf<
    | "leader changed"
    | "leader unreachable"
    | "leadership lost"
    | "handing over"
    | "transfer"
    | "quorum restored"
  >,
): LogMessage {
  const { term } = event;
  switch (event.type) {
    case "leader changed": {
      const { leader, votes } = event;
      const elected =
        votes.length === 0 ? "" : ` (elected by ${formatNodes(votes.toSorted((a, b) => a - b))})`;
      const fields = { term, leader, ...(votes.length > 0 && { votes }) };
      return record(
        votes.length > 0 ? "leader.elected" : "leader.following",
        `node ${leader} is the leader in term ${term}${elected}`,
        fields,
      );
    }
    case "leader unreachable": {
      const lastContactMs = Math.round(event.durationSeconds * 1_000);
      return record(
        "leader.unreachable",
        `the leader, node ${event.leader}, has not responded for ${formatLatency(lastContactMs)}; trying to elect a new leader`,
        { term, leader: event.leader, lastContactMs },
      );
    }
    case "leadership lost":
      return record(
        "leader.stepped_down",
        `this node is no longer the leader: ${event.reason}\nNo acknowledged entry is lost.`,
        { term, reason: event.reason },
      );
    case "handing over": {
      const message = `looking for another leader, because ${HANDOVER_CAUSES[event.cause]}`;
      return record("leader.handing_over", message, { term, cause: event.cause });
    }
    case "transfer": {
      const fields = { term, peer: event.to };
      if (event.outcome === "ordered")
        return record(
          "leader.transfer_started",
          `transferring leadership to node ${event.to}`,
          fields,
        );
      const message = `the leadership transfer to node ${event.to} timed out, so this node remains the leader`;
      return record("leader.transfer_failed", message, fields);
    }
    case "quorum restored":
      return record(
        "quorum.restored",
        `this node is part of a quorum again; it had no leader for ${formatLatency(event.outageMs)}`,
        { term, leader: event.leader, durationMs: Math.round(event.outageMs) },
      );
  }
}

function diagnosticName(diagnostic: Diagnostic): EventName {
  if (diagnostic.type === "unreachable" && diagnostic.stopped) return "peer.stopped";
  if (diagnostic.type === "corrupt entries" && diagnostic.remaining === 0)
    return "storage.repaired";
  return DIAGNOSTIC_EVENTS[diagnostic.type][0];
}

function diagnosticDurationMs({ diagnostic, durationSeconds }: EventOf<"diagnostic">): number {
  // Count from the last contact, because a peer has already been unreachable for some time when the
  // node detects the problem.
  if (diagnostic.type === "unreachable" && diagnostic.sinceMs !== null)
    return Math.round(diagnostic.unresponsiveMs);
  return durationSeconds * 1_000;
}

function diagnosticFields(diagnostic: Diagnostic): LogMessage["fields"] {
  if (diagnostic.type === "no quorum")
    return {
      unreachable: diagnostic.peers.map(({ id }) => id),
      quorum: diagnostic.quorum,
      voters: diagnostic.voters,
    };
  if (diagnostic.type === "corrupt entries")
    return { corruptEntries: diagnostic.remaining, repairedEntries: diagnostic.repaired };
  if (diagnostic.type === "unreachable")
    return {
      ...peerFields(diagnostic.peers[0]!),
      lastContactAt: diagnostic.sinceMs === null ? null : formatTime(diagnostic.sinceMs),
      ...(diagnostic.voterCounts !== null && {
        reachableVoters: diagnostic.voterCounts.reachable,
        voters: diagnostic.voterCounts.total,
      }),
    };
  if (diagnostic.type === "service down") return { service: diagnostic.kind };
  if (diagnostic.type === "store memory low") {
    const { memoryBytes, neededBytes, quotaBytes } = diagnostic;
    return { memoryBytes, neededBytes, quotaBytes };
  }
  if ("quotaBytes" in diagnostic) {
    const { dataBytes, quotaBytes, leases } = diagnostic;
    return { dataBytes, quotaBytes, leases };
  }
  // A node reports each member that does not vote, and each of its own services, separately.
  if (
    diagnostic.type === "voting disabled" ||
    diagnostic.type === "service warning" ||
    diagnostic.type === "store loading"
  )
    return peerFields(diagnostic.peers[0]!);
  if ("peer" in diagnostic) return peerFields(diagnostic.peer);
  if ("peers" in diagnostic) return { peers: diagnostic.peers.map(({ id }) => id) };
  if ("ids" in diagnostic) return { peers: diagnostic.ids };
  return "host" in diagnostic ? { peerAddress: diagnostic.host } : {};
}

function describeDiagnosticEnd(diagnostic: Diagnostic, context: MessageContext): LogMessage | null {
  const [, event] = DIAGNOSTIC_EVENTS[diagnostic.type];
  if (event === null) return null;
  const [summary] = formatDiagnostic(diagnostic, context).split("\n");
  const message = formatResolution(diagnostic) ?? `no longer detected: ${summary}`;
  return record(event, message, {
    diagnostic: diagnosticName(diagnostic),
    ...diagnosticFields(diagnostic),
  });
}

function peerFields({ id, address }: PeerName): LogMessage["fields"] {
  return { peer: id, peerAddress: address === null ? null : formatAddress(address) };
}

function formatTime(wallMs: WallMs): string | null {
  // Unlike toISOString, toJSON does not throw if a file or a peer supplied an impossible time.
  return new Date(wallMs).toJSON();
}

function describeStart(event: EventOf<"started">, isDemoChild: boolean): readonly LogMessage[] {
  const { version, id, cluster, clusterId, predecessor, dataDir, existingState, unavailablePort } =
    event;
  const address = formatAddress(event.address);
  const others = (event.otherHosts ?? []).map((host) => formatAddress({ ...event.address, host }));
  // All nodes of `--local` log the same text here, so that the parent process prints it only once.
  const [subject, directory] = isDemoChild
    ? [`cluster "${cluster}" on this machine`, dataDir.replace(/.\d+$/, "")]
    : [`node ${id} of cluster "${cluster}" on ${formatList([address, ...others])}`, dataDir];
  const banner = lines(
    `starting ${subject} (raft ${version})`,
    `Data directory: ${directory} (${formatExistingData(event, isDemoChild)})`,
    event.auth === "key"
      ? "Nodes and clients authenticate with a cluster key."
      : formatMissingKeyRisk(
          event.address.host,
          event.isInsecure === true,
          event.isPrivate === true,
        ),
  );
  const records = [
    record("node.started", banner, {
      version,
      clusterId,
      address,
      dataDir,
      auth: event.auth,
      entries: existingState?.entries ?? 0,
    }),
  ];
  if (clusterId !== null && predecessor !== null)
    records.push(describeOrigin(clusterId, predecessor));
  if (unavailablePort !== null && !isDemoChild) {
    const { port } = event.address;
    const message = `UDP port ${unavailablePort} is already in use, so this node uses port ${port} instead\nThe node has saved this choice and will use port ${port} again after a restart.`;
    records.push(record("network.port_in_use", message, { port }));
  }
  if (event.networkDisk) {
    const message =
      "the data directory is on a network file system\nThis node's data is only as durable as that file system, and all nodes that share it can fail together.";
    records.push(record("disk.network_mount", message));
  }
  return records;
}

function describeOrigin(
  clusterId: ClusterId,
  predecessor: NonNullable<BootstrapRecord["predecessor"]>,
): LogMessage {
  const original = `cluster ${shortId(predecessor.clusterId)}`;
  // After repeated restores or recoveries, only the original cluster's ID is known. The IDs of the
  // clusters in between are not stored.
  const source =
    indexGaps(predecessor).length === 1
      ? original
      : `an earlier restored or recovered copy of ${original}`;
  return record(
    "cluster.origin",
    `this cluster (${shortId(clusterId)}) was restored or recovered from ${source}, up to index ${predecessor.index}\nNew entries start at index ${successorStartIndex(predecessor)}. The gap is intentional, so that no index of the original cluster is reused.`,
    { clusterId, originalClusterId: predecessor.clusterId, lastInheritedIndex: predecessor.index },
  );
}

function formatExistingData({ existingState }: EventOf<"started">, isDemoChild: boolean): string {
  if (existingState === null) return "new";
  const created =
    existingState.createdAtMs === null
      ? "cluster not bootstrapped yet"
      : `cluster created ${formatDayAndTime(existingState.createdAtMs)}`;
  if (isDemoChild) return created;
  return `${formatEntryCount(existingState.entries)}, ${created}, last used ${formatDayAndTime(existingState.lastUsedMs)}`;
}

/**
 * Says who can access a node that has no cluster key and listens on the IP address `host`.
 *
 * @param isPrivate - True for a demo that refuses other users.
 */
export function formatMissingKeyRisk(
  host: string,
  isInsecure: boolean,
  isPrivate: boolean,
): string {
  if (isPrivate) return "No cluster key: only your user and root can use the data.";
  const network = familyOf(host) === "IPv6" ? "network, and perhaps on the internet," : "network";
  if (!isInsecure && !isLoopback(host))
    return `No cluster key: anyone on this ${network} can append entries, but not read.`;
  return `No cluster key: anyone on this ${isLoopback(host) ? "machine" : network} can read, write or falsify the data.`;
}

function describeUncleanShutdown(event: EventOf<"unclean shutdown">): LogMessage {
  const { startedMs, rebooted } = event;
  return record(
    "node.unclean_shutdown",
    "the previous run did not shut down cleanly; no action needed",
    { previousStartAt: formatTime(startedMs), rebooted },
  );
}

function describeBootstrap(event: EventOf<"bootstrapped">): LogMessage {
  const { cluster, clusterId, initialMembers, failureTolerance } = event;
  const voters = initialMembers.map(({ id }) => id);
  const heading = `bootstrapped cluster "${cluster}" (${shortId(clusterId)}) with`;
  const fields = { clusterId, members: voters };
  if (event.hasMixedUsers) {
    const message =
      `${heading} nodes that were started by different users: ${formatList(initialMembers.map((peer) => formatPeer(peer)))}\n` +
      "Nodes on one network form a cluster automatically if they use the same cluster name. If you did not intend to share a cluster, start your nodes again with another name (--cluster NAME).";
    return record("bootstrap.mixed_users", message, fields);
  }
  const tolerance =
    failureTolerance === 0
      ? "it cannot tolerate the failure of any node"
      : `it tolerates the failure of any ${spellNumber(failureTolerance)} ${failureTolerance === 1 ? "node" : "nodes"}`;
  return record("bootstrap.completed", `${heading} ${formatNodes(voters)}; ${tolerance}`, fields);
}

/**
 * Formats the message that the node accepts requests. The message must start with "ready:", because
 * scripts wait for that text.
 */
function formatReady({ suggestions, stopMethod, isDemoChild }: EventContext): string {
  const commands = [`${suggestions.command("send")} "hello"`, suggestions.command("status")];
  const subject = isDemoChild ? "the cluster" : "this node";
  const heading = `ready: ${subject} accepts requests`;
  if (stopMethod === "Ctrl-C")
    return advice(`${heading} (press Ctrl-C to stop it)\nTry it in another terminal:`, ...commands);
  const usage = advice(`${heading}\nTo append an entry and check the cluster:`, ...commands);
  if (isDemoChild) return usage;
  return `${usage}\n${advice("To stop this node:", stopMethod)}`;
}

function describeShutdown({ leader, transferMs }: EventOf<"stopping">): LogMessage {
  if (leader === null || transferMs === null) return record("node.stopping", "shutting down");
  const durationMs = Math.round(transferMs);
  const message = `shutting down after transferring leadership to node ${leader} in ${durationMs} ms`;
  return record("node.stopping", message, { leader, durationMs });
}

function describeMembers({
  configuration: { index, members },
}: EventOf<"members changed">): LogMessage {
  const groups = (["voter", "joining", "learner"] as const).flatMap((role) => {
    const ids = members.filter((member) => member.role === role).map(({ id }) => String(id));
    const noun = role === "joining" ? "joining member" : role;
    return ids.length === 0 ? [] : `${noun}${ids.length === 1 ? "" : "s"} ${formatList(ids)}`;
  });
  const message = `committed a new configuration at index ${index}: ${groups.join("; ")}`;
  return record("member.list_changed", message, {
    index,
    members: members.map(({ id, role }) => ({ id, role })),
  });
}

function describeTruncation(event: EventOf<"truncated">, self: NodeId): LogMessage {
  const { type: _, ...fields } = event;
  const { firstIndex, localEntryTerm, leaderEntryTerm } = fields;
  // The message does not say "never committed". A node that still has these entries can become the
  // leader and commit them (Figure 8).
  const message = lines(
    `node ${self} deleted ${formatRange(event)}, which conflicted with the leader (Raft §5.3)`,
    `The leader's entry ${firstIndex} of term ${leaderEntryTerm} overwrites this node's entry of term ${localEntryTerm}.`,
  );
  return record("log.overwritten", message, fields);
}

function describeStopRequest(event: EventOf<"stop requested">, self: NodeId): LogMessage {
  const { kill } = event;
  const caller = { userHost: event.requestedBy, address: event.address, via: null };
  const command = `raft stop ${event.asLeader ? "leader" : self}${kill ? " --kill" : ""}`;
  const message = `${formatCaller(caller)} asked this node to stop (${command})`;
  return record("node.stop_requested", message, { ...callerFields(caller), kill });
}

/** The log event and the wording for one kind of administrative request. */
interface ActionText {
  /** The log event that reports the success of the request. */
  readonly event: EventName;
  /** The phrase for a request that did not succeed, such as "add node 4 to the cluster". */
  readonly request: string;
  /** The phrase for a request that succeeded, such as "added node 4 to the cluster". */
  readonly result: string;
  readonly fields?: LogMessage["fields"];
}

function describeAdminRequest({
  action,
  caller,
  outcome,
  previousPolicy,
}: EventOf<"admin">): LogMessage {
  const { event, request, result, fields: details } = describeAction(action, previousPolicy);
  const callerText = formatCaller(caller);
  const fields = { ...callerFields(caller), ...details };
  if (outcome.type === "done") {
    const { firstIndex } = outcome;
    if (firstIndex === null) return record(event, `${callerText} ${result}`, fields);
    const isImplied = action.type === "trim" && action.firstEntry === firstIndex;
    const start = isImplied ? "" : `; the log now starts at index ${firstIndex}`;
    return record(event, `${callerText} ${result}${start}`, { ...fields, firstIndex });
  }
  const { reason } = outcome;
  const failure = { ...fields, action: event, reason };
  if (outcome.type === "rejected")
    return record(
      "admin.rejected",
      `rejected a request from ${callerText} to ${request}: ${reason}`,
      failure,
    );
  const message = `a request from ${callerText} to ${request} may or may not take effect: ${reason}`;
  return record("admin.outcome_unknown", message, failure);
}

const MEMBER_ACTIONS = {
  add: ["member.added", "add", "added", " to the cluster"],
  addLearner: ["member.added", "add", "added", " to the cluster as a learner"],
  promote: ["member.promoted", "promote", "promoted", " from learner to voter"],
  demote: ["member.demoted", "demote", "demoted", " from voter to learner"],
  remove: ["member.removed", "remove", "removed", " from the cluster"],
  replace: ["member.replaced", "replace", "replaced", " with a new node that has the same ID"],
} as const;

function describeAction(action: AdminRequest, previousPolicy?: RetentionPolicy): ActionText {
  const text = (event: EventName, verb: string, pastTense: string, rest: string, fields = {}) => ({
    event,
    fields,
    request: `${verb} ${rest}`,
    result: `${pastTense} ${rest}`,
  });
  switch (action.type) {
    case "members": {
      const { type, id } = action.change;
      const [event, verb, pastTense, rest] = MEMBER_ACTIONS[type];
      return text(event, verb, pastTense, `node ${id}${rest}`, { member: id });
    }
    case "transfer": {
      const { to, term } = action;
      const rest = `leadership to ${to === null ? "another voter" : `node ${to}`}`;
      const fields = { term, peer: to };
      return text("leader.transfer_requested", "transfer", "asked to transfer", rest, fields);
    }
    case "retention": {
      const { policy } = action;
      const fields = { maxBytes: policy.bytes, maxAgeMs: policy.ageMs };
      const rest = `the retention policy to "${formatRetentionPolicy(policy)}"`;
      if (previousPolicy === undefined)
        return text("retention.changed", "set", "set", rest, fields);
      const change = `${rest} (previously "${formatRetentionPolicy(previousPolicy)}")`;
      const previous = {
        previousMaxBytes: previousPolicy.bytes,
        previousMaxAgeMs: previousPolicy.ageMs,
      };
      return text("retention.changed", "set", "set", change, { ...fields, ...previous });
    }
    case "trim": {
      const before = action.firstEntry;
      return text("log.trimmed", "trim", "trimmed", `the entries before index ${before}`, {
        before,
      });
    }
    case "clearStore":
      return text("kv.cleared", "empty", "emptied", "the key-value store", {});
    case "changeRevocations": {
      const { change } = action;
      if (change.type === "undo") {
        const rest = `the revocation at index ${change.index}`;
        return text("certificate.revocation_undone", "undo", "undid", rest, {
          index: change.index,
        });
      }
      const { name, serial } = change.certificate;
      const rest = formatCertificate(change.certificate);
      return text("certificate.revoked", "revoke", "revoked", rest, { name, serial });
    }
    case "resume": {
      const rest = `this cluster back into service after it had been replaced by ${formatList(action.successors.map((id) => `cluster ${shortId(id)}`))}`;
      return text("cluster.resumed", "put", "put", rest, { replacedBy: action.successors });
    }
    case "stop":
      return text("node.stop_requested", "stop", "stopped", "this node");
  }
}

function formatCaller({ userHost, address, via }: Caller): string {
  const origin = [
    ...(address === null ? [] : [address.host]),
    ...(via === null ? [] : [`via node ${via}`]),
  ];
  const name = userHost === null ? "an unnamed client" : formatRemoteName(userHost, "client");
  return `${name} (${origin.join(", ")})`;
}

function callerFields({ userHost, address, via }: Caller): LogMessage["fields"] {
  return {
    by: userHost,
    byAddress: address === null ? null : formatAddress(address),
    ...(via !== null && { via }),
  };
}
