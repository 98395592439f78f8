/** The problems that a cluster can have, and the message for each. Node logs, `raft status` and
 *  client errors all use these messages, so the same cause always gets the same advice. Pure. */

import { formatList, formatNodes } from "../base/lists.ts";
import type { ClusterId, RetentionPolicy, LogIndex, NodeId, WallMs } from "../base/types.ts";
import type { RelativeVersion } from "../discovery/beacon.ts";
import { formatHourAndMinute } from "../os/clock.ts";
import { majorityOf } from "../raft/membership.ts";
import { foundersFlag, Hints } from "./command-suggestions.ts";
import { DAY_MS, formatDuration, HOUR_MS } from "./durations.ts";
import {
  advice,
  asParagraph,
  capitalized,
  countText,
  dayOf,
  entriesText,
  lines,
  momentOf,
  numberWord,
  onHost,
  type PeerName,
  peerText,
  shellQuote,
  shortId,
  sizeText,
  MAY_HAVE_LEADER,
} from "./format.ts";
import { formatOtherCluster, type OtherCluster } from "./other-cluster.ts";
import {
  CTRL_C,
  rebuildAdvice,
  recoverAdvice,
  regainQuorumText,
  restartAdvice,
  retentionAdvice,
  type Site,
  siteOf,
  START_LOCAL,
  stopCommands,
  stopText,
  wipeAdvice,
  withoutDamageText,
} from "./remedies.ts";
import {
  type DiskFullFact,
  formatDiskFull,
  formatMemberExists,
  formatTrimmedRead,
  formatTwoClusters,
  memberExistsAdvice,
  trimmedReadAdvice,
  twoClustersAdvice,
} from "./request-failures.ts";

/** Each row says when the fact holds. */
export type Fact = Readonly<
  /** A node of this cluster's name is heard whose raft speaks another wire. */
  | { type: "other version"; host: string; version: Exclude<RelativeVersion, "same"> }
  /** ... that has another key. `keyed`: which side has one; *client*: both, and ours is only for
   *  sending and reading. */
  | { type: "other key"; host: string; keyed: "both" | "client" | "theirs" | "ours" }
  /** This machine's firewall drops what comes in unasked. `tryHost`: another machine that is heard
   *  all the same. */
  | { type: "own multicast unheard"; interface: string; tryHost: string | null }
  /** What discovery could not do, already a sentence. */
  | { type: "problem"; text: string }
  /** A founder is heard by another one, and not here. */
  | { type: "not between them"; hears: NodeId; unheard: NodeId }
  /** Nothing is founded yet: these founders have not been met. */
  | { type: "not founded"; ids: Ids }
  /** Founders were told to found with others than the rest. */
  | { type: "other founders"; said: readonly FoundersSaid[] }
  /** `theirs`, `ours`: as flags of `raft up`. */
  | { type: "other timings"; peer: PeerName; theirs: string; ours: string }
  /** Ids that are waited for are heard in clusters of other names. */
  | { type: "other clusters"; heard: readonly OtherCluster[] }
  /** These nodes are not heard, and nothing was measured that would say why. */
  | { type: "unheard"; ids: Ids; ownHost: string }
  /** Too few voters are heard to elect a leader: these are missing. */
  | { type: "no majority"; ids: Ids; needed: number; voters: number }
  /** A member is not heard, or said goodbye. `silentMs`: when that was found, for how long;
   *  `suspended`: on this machine, and how it is woken; `left`: voters, where nothing else tells
   *  how many are left. */
  | {
      type: "silent";
      peer: PeerName;
      sinceMs: WallMs | null;
      silentMs: number;
      stopped: boolean;
      suspended: string | null;
      left: Readonly<{ here: number; of: number }> | null;
    }
  /** A member runs, and nothing gets through between it and the leader. */
  | { type: "cut off"; id: NodeId; leader: NodeId; heardBy: Ids }
  /** Two followers both reach the leader, but not each other. */
  | { type: "broken link"; ids: readonly [NodeId, NodeId] }
  /** A member copies the log and becomes a voter then. `missing`: it waits for these, or for
   *  itself. */
  | { type: "joining"; id: NodeId; entries: number; of: number; missing: Ids }
  /** None of these voters may fail, and the cluster on whose log theirs was founded had `meant`. */
  | { type: "fewer voters"; voters: number; meant: number }
  /** Members' clocks are more than an hour apart, and entries were to go by their age. */
  | { type: "clocks apart" }
  /** Entries have expired, and the leader does not trust its clock yet. */
  | { type: "retention delayed"; policy: RetentionPolicy }
  /** Entries have changed on this disk, or cannot be read, since its node started: so many are
   *  repaired, and so many left. `keepFrom`: where the only voter's log is sound; else null. */
  | { type: "rot"; repaired: number; left: number; keepFrom: LogIndex | null }
  /** An entry was asked for that is not kept any more. */
  | { type: "let go"; from: LogIndex; first: LogIndex }
  | DiskFullFact
  /** It will be, if the log goes on growing as it does. */
  | {
      type: "disk fills";
      peer: PeerName;
      logBytes: number;
      leftMs: number;
      keepBytes: number | null;
    }
  /** `lostData`: its disk lost what it had acknowledged, so it must be replaced. `remedy` applies
   *  in the other cases, if one is known. */
  | {
      type: "does not vote";
      peer: PeerName;
      reason: string;
      lostData: boolean;
      remedy?: "replace" | "new term";
    }
  /** A running member has entries to store and has stored none for `stalledMs`. */
  | {
      type: "stalled";
      peer: PeerName;
      stalledMs: number;
      cause: "disk" | "leader's log" | "unknown";
    }
  /** A member's log has corruption that is not repaired yet. `intactFrom` is the first index after
   *  it, or null if deleting the entries before that index is not advisable. */
  | { type: "corrupt log"; id: NodeId; intactFrom: LogIndex | null; hasLeader: boolean }
  /** A segment header and its copy are both corrupt. `isReplaceable`: the other voters form a
   *  quorum without this member. */
  | { type: "corrupt header"; peer: PeerName; isReplaceable: boolean }
  /** This node has repaired `count` segment headers since it started. */
  | { type: "headers repaired"; count: number }
  /** Too few voters still have their data; so many of these would have to bring theirs back.
   *  `best`: who holds most; after a start without the others it does not know what is
   *  committed. */
  | {
      type: "data gone";
      ids: Ids;
      needed: number;
      best: Readonly<{ id: NodeId; entries: number; knowsCommitted: boolean }> | null;
    }
  /** That node sees something that nobody else can see; already a sentence. */
  | { type: "trouble"; id: NodeId; text: string }
  /** A process under the id of a member that is there. */
  | { type: "second node"; peer: PeerName }
  /** This node is that second one, and ends. `freeId`: nobody is known to have it; `founded`: its
   *  node must be let in. */
  | { type: "id in use"; peer: PeerName; sinceMs: WallMs; freeId: NodeId; founded: boolean }
  /** Nothing founded is heard, and this id is no founder's. */
  | { type: "not a founder"; id: NodeId; initialVoters: Ids }
  /** A living cluster does not name this id, or does so no more. `wasRemoved` is true if the user
   *  has just removed the node, and so does not want to add it. */
  | { type: "outside"; id: NodeId; members: Ids; wasRemoved?: boolean }
  /** A living cluster knows this id by another data directory. */
  | { type: "fenced"; id: NodeId; createdAtMs: WallMs | null }
  /** That node's directory was copied from a member's. `lost`: voters that are here with other data
   *  than they had, that one among them, where too few are left to let anybody in. */
  | { type: "copied"; id: NodeId; lost: Ids }
  /** Members of a cluster that does not live, too few of them to go on, meet founders that are new.
   *  `selfIsOlder`: this node is one of the members, and `peer` is new; else the other way round.
   *  `otherMembers` are not here; `lost` came back without their data, where too few are left to go
   *  on without it. */
  | {
      type: "older cluster";
      peer: PeerName;
      createdAtMs: WallMs | null;
      entries: number | null;
      otherMembers: Ids;
      lost: Ids;
      selfIsOlder: boolean;
    }
  /** This node's cluster was founded anew on another log, or without it. `entries`: so many are
   *  only here, `from` that index on; null: the two logs differ earlier, or nobody knows. */
  | {
      type: "left behind";
      id: NodeId;
      own: ClusterId;
      child: ClusterId;
      entries: number | null;
      from: LogIndex;
      dataDir: string;
    }
  /** Nodes withhold their votes because `successor` replaced their cluster, and it is not
   *  reachable. */
  | { type: "successor missing"; successor: ClusterId }
  /** A member is not running, and its node ID was last used by the cluster `successor`. */
  | { type: "moved to successor"; peer: PeerName; successor: ClusterId }
  /** Nodes of two clusters under one name hear each other. `newer`: which of them was
   *  founded on the other's log. */
  | { type: "two clusters"; peers: readonly [PeerName, PeerName]; newer: 0 | 1 | null }
  /** Others hold another founding record than this node. `peers`: those who are no members of it
   *  and hold no entry, as somebody was wiped while the cluster was founded. */
  | {
      type: "two foundings";
      peers: readonly PeerName[];
      members: readonly PeerName[];
      selfIsMember: boolean;
    }
>;

type Ids = readonly NodeId[];

/** Nodes that were told the same. */
export interface FoundersSaid {
  readonly initialVoters: Ids;
  readonly by: Ids;
}

type FactOf<Type extends Fact["type"]> = Extract<Fact, { type: Type }>;
export type JoiningFact = FactOf<"joining">;

/** The node or command that prints a diagnostic. */
export interface Voice {
  /** The ID of that node, or 0 for a command. */
  readonly self: NodeId;
  readonly cluster: string;
  readonly hints: Hints;
  /** How to stop that node: "Ctrl-C", a command if it has no terminal, or null if unknown. */
  readonly ending: string | null;
  /** The machine that it runs on: "this machine", or its name if the text is read elsewhere. */
  readonly machine: string;
}

/** Returns the voice of a command, or of the library if `hints` is omitted. */
export function commandVoice(cluster: string, hints = new Hints("raft")): Voice {
  return { self: 0, cluster, hints, ending: null, machine: "this machine" };
}

const PORTS = "UDP ports 7400-7499";
/** The maximum number of other clusters that a message lists, because beacons can be forged. */
const OTHER_CLUSTERS_MAX = 3;

/** Formats one type of fact. `seconds` is the time for which the fact has held. */
type Sentence<Of extends Fact> = (fact: Of, voice: Voice, seconds: number) => string;

/** The message for each type of fact, in the format that `labeled` and `asParagraph` expect. */
export const SENTENCES: { readonly [Type in Fact["type"]]: Sentence<FactOf<Type>> } = {
  "other version": ({ host, version }, { machine }) => {
    const [from, to] = version === "older" ? [machine, host] : [host, machine];
    return lines(
      `the node at ${host} runs ${version === "older" ? "an older" : "a newer"} version of raft with an incompatible network protocol`,
      `Copy the newer raft executable from ${from} to ${to}, and use it instead of the older one.`,
    );
  },

  "other key": ({ host, keyed }, { self, cluster, hints, machine }) => {
    const node = `the node at ${host}`;
    const clientKey = hints.command("key client");
    switch (keyed) {
      case "both":
        return lines(
          `${node} uses a different key for cluster "${cluster}"`,
          `If that node belongs to your cluster, use the same raft.key file on ${host} and ${machine}.`,
        );
      case "client":
        return lines(
          `${node} does not accept the client key in ${hints.keyFile}`,
          advice(
            `Replace that file with a new client key. To create one, run this on ${host}:`,
            clientKey,
          ),
        );
      case "theirs":
        return lines(
          `${node} requires a key for cluster "${cluster}", but no key was found on ${machine}`,
          `Copy raft.key from ${host} to the directory of the raft executable on ${machine}${self === 0 ? "" : `, then restart node ${self}`}.`,
          self === 0 &&
            advice(
              `If you only need to append and read, copy a client key instead. To create one, run this on ${host}:`,
              clientKey,
            ),
        );
      case "ours":
        return lines(
          `${node} runs cluster "${cluster}" with no authentication, but ${machine} uses a key`,
          `To use the key, copy ${hints.keyFile} to the directory of the raft executable on ${host}, and restart the node there.`,
          `To run without authentication instead, remove ${hints.keyFile} from ${machine}.`,
        );
    }
  },

  "own multicast unheard": ({ interface: own, tryHost }, { machine }) =>
    lines(
      `${machine} does not receive its own multicast packets on ${own}`,
      "Its firewall is probably dropping them, which prevents the automatic discovery of nodes.",
      `Allow ${PORTS} in the firewall, or add --peers ${tryHost ?? "HOST"} to the command to contact another machine directly.`,
    ),

  problem: ({ text }) => text,

  "not between them": ({ hears, unheard }, { self }) =>
    lines(
      `node ${self} cannot reach node ${unheard}, although node ${hears} can`,
      `A firewall is probably blocking the traffic. Allow ${PORTS} on both machines, or restart node ${self} with --peers HOST, where HOST is the address of node ${unheard}.`,
    ),

  "not founded": ({ ids }, { hints }) => {
    const start = `Start ${ids.length === 1 ? "the" : "each"} missing node on another machine or in another terminal:`;
    return lines(
      `waiting for ${formatNodes(ids)} to start`,
      "The cluster is bootstrapped when all of its initial members are running.",
      advice(hints.local === null ? start : START_LOCAL, ...new Set(ids.map((id) => hints.up(id)))),
    );
  },

  "other founders": ({ said }) =>
    lines(
      "cannot bootstrap the cluster because the nodes disagree on its initial members",
      ...said.map(
        ({ initialVoters: founders, by }) =>
          `${capitalized(formatNodes(by))} ${by.length === 1 ? "uses" : "use"} ${foundersFlag(founders)}.`,
      ),
      "Restart the nodes that have the wrong setting, so that all use the same one.",
    ),

  "other timings": ({ peer, theirs, ours }, { self }) =>
    lines(
      `${peerText(peer)} and node ${self} have different timing settings`,
      `Node ${peer.id} uses ${theirs}.`,
      `Node ${self} uses ${ours}.`,
      "These settings must be the same on every node. Restart the node that has the wrong ones.",
    ),

  "other clusters": ({ heard }, { cluster, hints, self, machine }) =>
    lines(
      `node ${self} and a node that it is waiting for may have been started with different cluster names`,
      `Node ${self} uses the name "${cluster}". All nodes of a cluster must use the same --cluster name.`,
      ...heard
        .slice(0, OTHER_CLUSTERS_MAX)
        .map((other) => formatOtherCluster(other, { self, hints, machine })),
      heard.length > OTHER_CLUSTERS_MAX &&
        advice(`To list all ${heard.length} discovered clusters:`, `${hints.executable} clusters`),
    ),

  unheard: ({ ids, ownHost }, { hints, self }, seconds) => {
    const heading = `no response from ${formatNodes(ids)} for ${formatDuration(seconds * 1_000)}`;
    const firewall = `If ${ids.length === 1 ? "it is" : "they are"} running, a firewall is probably blocking the traffic. Allow ${PORTS}`;
    if (hints.local !== null) return lines(heading, `${firewall} on the loopback interface.`);
    const theirs = ids.map((id) => `HOST-OF-${id}`).join(",");
    return lines(
      heading,
      `${firewall} on every machine.`,
      advice(
        `Alternatively, give the machines each other's addresses with --peers. Restart node ${self} with:`,
        hints.up(self, ` --peers ${theirs}`),
      ),
      advice(
        `Then restart ${formatNodes(ids)} with:`,
        ...ids.map((id) => hints.up(id, ` --peers ${ownHost}`)),
      ),
    );
  },

  // No advice, because each unreachable node is reported as a fact of its own.
  "no majority": ({ ids, needed, voters }) => {
    const quorum = `${needed} of ${voters} voters ${needed === 1 ? "is" : "are"} needed`;
    const missing = `${formatNodes(ids)} ${ids.length === 1 ? "is" : "are"} unreachable`;
    if (voters - ids.length < needed)
      return lines(
        `this node has no leader and cannot reach a quorum (${quorum}; ${missing})`,
        ids.length >= needed && MAY_HAVE_LEADER,
      );
    return `there is no leader at the moment (${quorum} to elect one${ids.length === 0 ? "" : `; ${missing}`})\nEnough voters are reachable, but they have not elected a leader yet.`;
  },

  silent: (fact, { hints }) =>
    lines(
      silenceText(fact),
      fact.left !== null && quorumText(fact.left.here, fact.left.of),
      fact.suspended === null
        ? restartAdvice(fact.peer, fact.stopped, hints)
        : asSentences(`node ${fact.peer.id} is ${fact.suspended}`),
    ),

  // The node is running, so no command helps.
  "cut off": ({ id, leader, heardBy }) =>
    lines(
      `node ${id} is running but cannot communicate with the leader, node ${leader}`,
      heardBy.length > 0 &&
        `${capitalized(formatNodes(heardBy))} still ${heardBy.length === 1 ? "receives" : "receive"} messages from node ${id}.`,
      `Check the network between nodes ${id} and ${leader}, and allow ${PORTS} in both directions.`,
    ),

  "broken link": ({ ids }) =>
    lines(
      `${formatNodes(ids)} cannot reach each other`,
      "If the current leader fails, they may be unable to elect a new one.",
      `Check the network between them, and allow ${PORTS} in both directions.`,
    ),

  joining: ({ id, entries, of, missing }) => {
    const percent = Math.floor((100 * entries) / Math.max(1, of));
    const heading = `node ${id} is joining the cluster and has copied ${percent}% of the log`;
    if (missing.length === 0)
      return lines(heading, "It will become a voter automatically when it has caught up.");
    if (missing.includes(id))
      return lines(
        heading,
        "It is not responding. It will become a voter when it responds and has caught up.",
      );
    return lines(
      heading,
      `It will not become a voter until ${formatNodes(missing)} ${missing.length === 1 ? "responds or is" : "respond or are"} removed, because another voter would increase the quorum size.`,
    );
  },

  "fewer voters": ({ voters, meant }, { hints }) =>
    lines(
      `this cluster has only ${countText(voters, "voter")}, but it was recovered or restored from a cluster that had ${meant}`,
      advice(
        "It cannot tolerate the failure of any voter. Start more nodes, then add each one by its node ID:",
        hints.command("members add ID"),
      ),
    ),

  "clocks apart": () =>
    lines(
      "old entries are not being trimmed because the members' clocks differ by more than an hour",
      "The age limit of the retention policy depends on these clocks. Set the correct time on every machine.",
    ),

  "retention delayed": ({ policy: { bytes, ageMs } }, { hints }) => {
    const size = bytes === null ? "" : `${bytes / 1e6}MB `;
    const age = ageMs ?? 0;
    const limit =
      age % DAY_MS === 0 ? `${age / DAY_MS}d` : `${Number((age / HOUR_MS).toFixed(3))}h`;
    return lines(
      "trimming of expired entries is delayed for up to an hour",
      "The leader has recently restarted, or a clock has jumped. A wrong clock could make entries expire too early, so the leader waits before it deletes them. No action is needed.",
      advice(
        "Setting the current retention policy again ends the wait. If the clocks are correct and you want to permanently delete the expired entries now, run:",
        hints.command(`retention ${size}${limit}`),
      ),
    );
  },

  rot: ({ repaired, left, keepFrom }, { hints, machine }) => {
    if (left === 0)
      return lines(
        `repaired ${countText(repaired, "corrupt entry", "corrupt entries")} with intact copies from other members`,
        `The disk of ${machine} may be failing.`,
      );
    return lines(
      `${entriesText(left)} on the disk of ${machine} ${left === 1 ? "is" : "are"} corrupt and cannot be read`,
      "The node repairs its log as soon as it can reach a member that has an intact copy.",
      keepFrom !== null && `If no member has an intact copy, ${withoutDamageText(keepFrom, hints)}`,
    );
  },

  "let go": ({ from, first }, { hints }) =>
    lines(formatTrimmedRead(from, first), trimmedReadAdvice(first, hints)),

  "disk full": (fact, { hints }) =>
    lines(formatDiskFull(fact), fact.keepBytes !== null && retentionAdvice(fact.keepBytes, hints)),

  "disk fills": ({ peer, logBytes, leftMs, keepBytes }, { hints }) =>
    lines(
      `the disk of node ${peer.id} will be full in about ${formatDuration(leftMs)} if the log keeps growing at its current rate`,
      `The log uses ${sizeText(logBytes)}. Free some disk space ${onHost(peer)}.`,
      keepBytes !== null && retentionAdvice(keepBytes, hints),
    ),

  stalled: ({ peer, stalledMs, cause }, { hints }) => {
    const heading = `node ${peer.id} has stored no new entries for ${formatDuration(stalledMs)}`;
    if (cause === "disk")
      return lines(
        `${heading} because a write to its disk has not finished`,
        `Check the disk, its mount and its quota ${onHost(peer)}. The node continues as soon as the write finishes.`,
      );
    const transfer = advice(
      `To have a different leader send the entries to node ${peer.id}, transfer leadership:`,
      hints.command("transfer-leader"),
    );
    if (cause === "leader's log")
      return lines(`${heading}, and the leader's log is corrupt`, transfer);
    return lines(
      `${heading}, although it is reachable and the leader has entries for it`,
      `Check the output of node ${peer.id} ${onHost(peer)} to see whether it rejects the leader's messages. Also check that large UDP datagrams can reach that machine.`,
      transfer,
    );
  },

  "corrupt log": ({ id, intactFrom, hasLeader }, { hints }) => {
    const heading = lines(
      `the log of node ${id} is corrupt`,
      "The node repairs its log as soon as it can reach a member that has an intact copy.",
    );
    if (intactFrom === null) return heading;
    if (hasLeader)
      return lines(
        heading,
        `If no member has an intact copy, ${withoutDamageText(intactFrom, hints)}`,
      );
    return lines(
      heading,
      advice(
        "If no member has an intact copy, stop the node and restore a backup. For instructions:",
        `${hints.executable} restore --help`,
      ),
      advice(
        "To read the intact entries, run the following, where DIR is the node's data directory. Add --from INDEX to read the entries after the corruption:",
        hints.command("log --offline DIR"),
      ),
    );
  },

  "corrupt header": ({ peer, isReplaceable }, { hints }) =>
    lines(
      `node ${peer.id} has a log file with a corrupt header that it cannot repair`,
      "The node may be unable to start again after it stops.",
      isReplaceable
        ? rebuildAdvice(peer, hints)
        : advice(
            "Keep it running until the other voters are healthy, and back up the log now:",
            hints.command("backup DIR"),
          ),
    ),

  "headers repaired": ({ count }, { machine }) =>
    lines(
      `repaired ${countText(count, "corrupt log file header")}`,
      `The disk of ${machine} may be failing.`,
    ),

  "does not vote": ({ peer, reason, lostData, remedy }, { hints }) => {
    const heading = `node ${peer.id} does not vote: ${reason}`;
    if (lostData || remedy === "replace") return lines(heading, rebuildAdvice(peer, hints));
    if (remedy === undefined) return heading;
    return lines(
      heading,
      advice(
        "It will vote again when its log is repaired, or when it has caught up with a newly elected leader. To elect a new leader:",
        hints.command("transfer-leader"),
      ),
    );
  },

  "data gone": ({ ids, needed, best }, { hints }) => {
    const isOne = ids.length === 1;
    const all = `${formatNodes(ids)} ${isOne ? "is restarted with its" : "are restarted with their"}`;
    const some = `${numberWord(needed)} of these nodes ${needed === 1 ? "is restarted with its" : "are restarted with their"}`;
    return lines(
      `quorum is lost because ${formatNodes(ids)} ${isOne ? "is running without its" : "are running without their"} original data`,
      `The cluster can continue only if ${needed === ids.length ? all : some} original data directory.`,
      best !== null &&
        (best.knowsCommitted
          ? recoverAdvice(best.id, `the machine of node ${best.id}`, hints)
          : `Do not wipe node ${best.id}. It has the longest remaining log (${entriesText(best.entries)}).`),
    );
  },

  trouble: ({ id, text }) => `node ${id} reports: ${text}`,

  "second node": ({ peer }) =>
    lines(
      `a second node with ID ${peer.id} was started ${onHost(peer)}`,
      "Each node needs its own ID. Stop the second node if it is still running, or start it with a different --id.",
    ),

  "id in use": ({ peer, sinceMs, freeId, founded }, { cluster, hints }) =>
    lines(
      `node ${peer.id} of cluster "${cluster}" is already running`,
      `${capitalized(peerText(peer, true))} was started at ${formatHourAndMinute(sinceMs)}, and each node needs its own ID.`,
      advice(`To join cluster "${cluster}", start this node with an unused ID:`, hints.up(freeId)),
      founded && advice("Then add it to the cluster:", hints.command(`members add ${freeId}`)),
      advice(
        "To run a separate cluster, choose another name and use it on all of your machines:",
        hints.upInCluster(peer.id, "NAME"),
      ),
    ),

  "not a founder": ({ id, initialVoters: founders }, { cluster, hints }) => {
    // The count is odd, because one more voter would not let the cluster tolerate more failures.
    const count = Math.max(3, founders.length - ((founders.length + 1) % 2));
    const first = Math.max(1, id - count + 1);
    const mine = Array.from({ length: count }, (_, at) => first + at);
    return lines(
      `node ${id} is not an initial member of cluster "${cluster}" (initial members: ${founders.join(", ")})`,
      advice(
        `When the cluster has been bootstrapped, add node ${id} to it:`,
        hints.command(`members add ${id}`),
      ),
      advice(
        "To bootstrap with other initial members instead, start each of them with its own --id and the same --voters, for example:",
        hints.up(id, ` --voters ${mine.join(",")}`),
      ),
    );
  },

  outside: ({ id, members, wasRemoved }, { self, cluster, hints, ending }) => {
    const stop = (id === self ? ending : null) ?? hints.command(`stop ${id}`);
    if (wasRemoved === true)
      return lines(
        `node ${id} was removed from cluster "${cluster}", but it is still running`,
        advice("To stop it:", stop),
      );
    return lines(
      `node ${id} is not a member of cluster "${cluster}" (member IDs: ${members.join(", ")})`,
      advice(
        "It is running and waiting to be added. To add it, run this on the machine of any member:",
        hints.command(`members add ${id}`),
      ),
      stop === CTRL_C
        ? "If it should not join, stop it with Ctrl-C."
        : advice("If it should not join, stop it:", stop),
    );
  },

  fenced: ({ id, createdAtMs }, { cluster, hints, self }) =>
    lines(formatMemberExists(id, cluster, createdAtMs, id === self), memberExistsAdvice(id, hints)),

  copied: ({ id, lost }, { hints }) =>
    lines(
      `node ${id} cannot vote because its data directory is a copy`,
      `The directory was moved, restored or cloned. If another process still uses the original directory, node ${id} could vote twice in one term. The node will keep running without a vote.`,
      lost.length === 0
        ? advice(
            `If the original directory is no longer in use, register the copy as node ${id} by running this on the machine of any other member:`,
            hints.command(`members replace ${id}`),
          )
        : lines(
            `The cluster cannot register the copy as node ${id}, because it has no quorum without the original data of ${formatNodes(lost)}.`,
            recoverAdvice(id, `the machine of node ${id}`, hints),
          ),
    ),

  "older cluster": (fact, voice) => {
    const { peer, createdAtMs, entries, otherMembers, lost, selfIsOlder } = fact;
    const { cluster, hints, self } = voice;
    const [older, empty] = selfIsOlder
      ? [`node ${self}`, peerText(peer)]
      : [peerText(peer), `node ${self}`];
    const details = [
      ...(createdAtMs === null ? [] : [`created ${dayOf(createdAtMs)}`]),
      ...(entries === null ? [] : [entriesText(entries)]),
    ];
    const about = details.length === 0 ? "" : ` (${details.join(", ")})`;
    const holder = selfIsOlder ? ownSite(voice) : siteOf(peer);
    const emptyId = selfIsOlder ? peer.id : self;
    const keep = `To keep the older cluster, ${regainQuorumText([...lost, ...otherMembers])}.`;
    return lines(
      `${older} belongs to an older cluster "${cluster}"${about}, but ${empty} has an empty data directory`,
      "The older cluster has no quorum, and its data prevents the bootstrap of a new one.",
      lost.length > 0
        ? lines(keep, recoverAdvice(holder.node, holder.machine, hints))
        : advice(
            `To keep the older cluster, ${regainQuorumText(otherMembers)}. Then add the empty node ${emptyId} in place of the old node ${emptyId}:`,
            hints.command(`members replace ${emptyId}`),
          ),
      // This may be the last copy of the log, so the advice that deletes it comes last.
      wipeAdvice("To discard the older cluster and its entries instead", holder, hints),
    );
  },

  "left behind": ({ id, own, child, entries, from, dataDir }, voice) => {
    const { hints } = voice;
    const [old, successor] = [shortId(own), shortId(child)];
    const unique =
      entries === null
        ? `Its last entries may be missing from cluster ${successor}.`
        : entries === 0
          ? `It has no newer entries than cluster ${successor}, but it may have the only intact copy of older entries.`
          : `It has ${entriesText(entries)} that cluster ${successor} does not have.`;
    const log = `${hints.executable} log --offline ${shellQuote(dataDir)}`;
    const site = { ...ownSite(voice), node: id };
    return lines(
      `node ${id} belongs to cluster ${old}, which was replaced by the recovered or restored cluster ${successor}`,
      `The node will keep running, but it does not vote. ${unique}`,
      advice(
        `If cluster ${successor} has been deleted, do not wipe node ${id}. Put cluster ${old} back into service:`,
        hints.command("resume"),
      ),
      // Only the ends of the logs are compared. The successor may have lost or trimmed any entry.
      advice(
        `Otherwise, ${stopText(site)} and save its log. Run the following on ${site.machine}:`,
        ...stopCommands(site),
        `${log} --json > ${old}-${id}.jsonl`,
      ),
      entries !== 0 &&
        advice(
          `To read the entries that cluster ${successor} ${entries === null ? "may lack" : "lacks"}:`,
          entries === null ? `${log} -n 100` : `${log} --from ${from}`,
        ),
      // Only a node without data can learn whether the successor has a member with this ID.
      advice(
        `To move node ${id} to cluster ${successor}, delete its data, including its log, and start it again. The node then prints the command that adds it as a member:`,
        hints.wipe(id),
        hints.up(id),
      ),
    );
  },

  "successor missing": ({ successor }, { hints }) =>
    lines(
      `the nodes do not vote because this cluster was replaced by cluster ${shortId(successor)}`,
      `Cluster ${shortId(successor)} was recovered or restored from this cluster's log, but none of its nodes is reachable. If you still use it, start its nodes.`,
      advice(
        `If cluster ${shortId(successor)} has been deleted, do not wipe any node. Put this cluster back into service:`,
        hints.command("resume"),
      ),
    ),

  "moved to successor": ({ peer, successor }, { hints }) =>
    lines(
      `node ${peer.id} ${onHost(peer, false)} now belongs to cluster ${shortId(successor)}, which was recovered or restored from this cluster`,
      `Do not start node ${peer.id} with the data of cluster ${shortId(successor)}. Both clusters have the same name, and clients refuse to work while both are running.`,
      `If the data that node ${peer.id} had in this cluster still exists, start the node with that data.`,
      advice(
        `Otherwise, delete the node's data, including the log of cluster ${shortId(successor)}, and start it again. The wipe command shows the data directory and asks for confirmation. To save the entries first, answer no and run 'raft log --offline' on that directory. Run the following ${onHost(peer, false)}:`,
        hints.wipe(peer),
        hints.up(peer),
      ),
      advice(
        `Then add the wiped node in place of the old node ${peer.id} by running this on the machine of any other member:`,
        hints.command(`members replace ${peer.id}`),
      ),
    ),

  // Both clusters have entries, so the message does not suggest wiping either.
  "two clusters": (fact, { cluster, hints }) =>
    lines(formatTwoClusters(fact, cluster), twoClustersAdvice(hints)),

  "two foundings": ({ peers, members, selfIsMember }, voice) => {
    const others = formatList([...members, ...peers].map((peer) => peerText(peer)));
    const sites = [...(selfIsMember ? [] : [ownSite(voice)]), ...peers.map(siteOf)];
    return lines(
      `there are two conflicting attempts to bootstrap cluster "${voice.cluster}"`,
      `${capitalized(others)} accepted a different initial configuration than node ${voice.self}. This happens if a node is wiped during the bootstrap, or if two nodes have the same ID.`,
      selfIsMember || members.length > 0
        ? "The nodes named below have not become members and have no entries, so it is safe to wipe them."
        : `Neither attempt has completed. Node ${voice.self} has no entries, so it is safe to wipe it. Wipe another node only if its own output also says that it is safe.`,
      ...sites.map((site) => wipeAdvice("To retry the bootstrap", site, voice.hints)),
    );
  },
};

/** Formats a fact: what is wrong, why, and what to do. */
export function sentenceOf(fact: Fact, voice: Voice, seconds = 0): string {
  const says = SENTENCES[fact.type] as Sentence<Fact>;
  return says(fact, voice, seconds);
}

/** Seen by one node alone: the others, and whoever asks them all, learn of it from that node. */
export const SEEN_BY_ONE: ReadonlySet<Fact["type"]> = new Set([
  ...(["other version", "other key", "own multicast unheard", "problem"] as const),
  ...(["not between them", "other timings", "other clusters", "older cluster"] as const),
  ...(["two clusters", "two foundings", "left behind", "clocks apart", "rot"] as const),
  ...(["headers repaired", "retention delayed"] as const),
]);

/** Returns the message for the end of a fact, or null if its end is obvious without one. */
export function endOf(fact: Fact): string | null {
  if (fact.type !== "disk full") return null;
  const ids = fact.peers.map(({ id }) => id);
  return `${formatNodes(ids)} ${ids.length === 1 ? "has" : "have"} enough free disk space again`;
}

/** Says in one line since when a member has been unreachable. */
export function silenceText({
  peer: { id },
  sinceMs,
  silentMs,
  stopped,
}: Pick<FactOf<"silent">, "peer" | "sinceMs" | "silentMs" | "stopped">): string {
  if (sinceMs === null) return `node ${id} has not responded yet`;
  const moment = momentOf(sinceMs, sinceMs + silentMs);
  return `node ${id} ${stopped ? "was shut down at" : "has not responded since"} ${moment}`;
}

/** Turns a message into lines that can follow the first line of another message. */
function asSentences(message: string): string {
  const [first = "", ...rest] = message.split("\n");
  return lines(asParagraph(first), ...rest);
}

function quorumText(reachable: number, voters: number): string {
  const needed = majorityOf(voters);
  const count = `${reachable} of ${voters} voters ${reachable === 1 ? "is" : "are"} reachable`;
  if (reachable < needed) return `Only ${count}, but a quorum needs ${needed}.`;
  if (reachable === needed) return `${count}, which is the minimum for a quorum.`;
  return `${count}, and a quorum needs ${needed}.`;
}

function ownSite({ self, machine, ending }: Voice): Site {
  return { node: self, machine, ending };
}
