/** What a node says of itself: hello to those it meets, a beacon to everybody, a report to who
 *  asks. */

import type { MonotonicMs } from "../base/types.ts";
import { commandVoice, type Fact, SEEN_BY_ONE, sentenceOf } from "../diagnostics/diagnostics.ts";
import { type DiskUse, fullDisks, fullInMs } from "../diagnostics/findings.ts";
import { hostText } from "../diagnostics/format.ts";
import type { Beacon } from "../discovery/beacon.ts";
import type { NodeHello } from "../protocol/hello.ts";
import {
  NO_RETENTION_POLICY,
  type NodeReport,
  MAX_TEXT_CHARACTERS,
  MAX_WARNINGS,
} from "../protocol/requests.ts";
import { votersOf } from "../raft/membership.ts";
import type { CoreStatus } from "../raft/status.ts";
import { WIRE_VERSION } from "../transport/datagram.ts";
import { keyTagOf } from "../transport/key.ts";
import { heirOf } from "./bootstrap/successors.ts";
import { peerReports } from "./peer-reports.ts";
import { hintsOf, type NodeEdges, toldDirectory } from "./types.ts";

export class SelfDescription {
  readonly #about: NodeEdges;
  readonly #startedMs: MonotonicMs;

  constructor(about: NodeEdges) {
    this.#about = about;
    this.#startedMs = about.clock.monotonicMs();
  }

  hello(): NodeHello {
    const { options, self, socket, directory, formation, userHost } = this.#about;
    return {
      id: self.id,
      incarnation: self.incarnation,
      bootId: self.bootId,
      bootCount: directory.identity.bootCount,
      clusterId: directory.clusterId,
      bootstrapRecord: formation.record,
      createdAtMs: directory.identity.foundedMs,
      lastIndex: this.#about.peers.membership?.log.lastIndex ?? 0,
      isMember: formation.member,
      initialVoters: formation.founders,
      timings: options.timings,
      connectedMembers: formation.met(),
      version: options.version,
      addresses: this.#about.ownHosts().map((host) => ({ host, port: socket.address.port })),
      receiveWindowBytes: this.#about.receiveWindowBytes,
      userHost,
      uptimeMs: Math.floor(this.#about.clock.monotonicMs() - this.#startedMs),
      dataDir: toldDirectory(options),
      successors: directory.identity.children,
    };
  }

  /** `bye`: this node is going. */
  beacon(bye: boolean): Beacon {
    const { options, self, socket, directory, userHost } = this.#about;
    return {
      cluster: options.key.cluster,
      auth: options.key.auth,
      keyTag: keyTagOf(options.key),
      clusterId: directory.clusterId,
      wireVersion: WIRE_VERSION,
      id: options.id,
      bootId: self.bootId,
      userHost,
      port: socket.address.port,
      state: this.#beaconState(),
      isShuttingDown: bye,
    };
  }

  report(): NodeReport {
    const { options, self, directory, formation, peers, userHost } = this.#about;
    const nowMs = this.#about.clock.monotonicMs();
    const member = peers.membership;
    const status = member?.core.status() ?? null;
    const sinceMs = peers.leaderSinceMs;
    const parent = directory.identity.founding?.parent ?? null;
    const before = member?.log.configurations.findLast(
      ({ index }) => index <= (parent?.index ?? -1),
    );
    const waits = formation.standing === "outside" ? "outside" : "waiting";
    return {
      cluster: options.key.cluster,
      auth: options.key.auth,
      clusterId: directory.clusterId,
      foundedMs: directory.identity.foundedMs,
      parent,
      parentVoters: before === undefined ? 0 : votersOf(before).length,
      id: options.id,
      incarnation: self.incarnation,
      bootId: self.bootId,
      version: options.version,
      state: member === null ? waits : "member",
      leaderSinceMs: sinceMs === null ? null : nowMs - sinceMs,
      founders: formation.founderIds,
      syncMs: member?.log.syncLatency.recent ?? directory.syncMs,
      longestPauseMs: this.#about.turns.pauses.longestMs,
      address: peers.localAddress(),
      userHost,
      uptimeMs: nowMs - this.#startedMs,
      executable: options.executable,
      networkDisk: directory.networkDisk,
      acceptsEntries: directory.roomBytes > 0,
      disk: { ...this.#diskUse(), scrubbedMs: member?.scrub.endedMs ?? null },
      dataDir: toldDirectory(options),
      dataPath: options.dataDir,
      awaitedSuccessor: heirOf(directory.identity.children)?.clusterId,
      troubles: this.#troubles(),
      // Before it is a member it has no term, no log and no configuration.
      role: status?.role ?? "follower",
      term: status?.term ?? 0,
      votedFor: status?.votedFor?.id ?? null,
      leader: status?.leader ?? null,
      firstIndex: member?.log.firstEntry ?? 1,
      lastIndex: status?.lastIndex ?? 0,
      lastTerm: member?.core.termAt(status?.lastIndex ?? 0) ?? 0,
      commitIndex: status?.commitIndex ?? 0,
      keep: member?.log.summary.retention ?? NO_RETENTION_POLICY,
      configuration: status?.configuration ?? null,
      mute: status?.votingDisabledReason ?? null,
      lostData: status?.hasLostData ?? false,
      peers: peerReports(this.#about, status),
      health: member?.health(nowMs),
    };
  }

  /** What people should know of this node's disk. */
  get facts(): readonly Fact[] {
    const { self, directory, peers } = this.#about;
    if (directory.roomBytes > 0) return [];
    return fullDisks([{ ...this.#diskUse(), peer: peers.nameOf(self.id) }]);
  }

  #diskUse(): DiskUse {
    const { directory, peers, clock } = this.#about;
    const log = peers.membership?.log;
    const logBytes = log?.recordBytes ?? 0;
    const { roomBytes, space } = directory;
    const { rule } = log?.summary.retention ?? NO_RETENTION_POLICY;
    const closed = log?.closedSegments ?? [];
    return {
      ...space,
      logBytes,
      fullInMs: fullInMs(roomBytes, logBytes, rule, closed, clock.wallMs()),
    };
  }

  #troubles(): readonly string[] {
    const { options, facts, peers } = this.#about;
    // Who asks is elsewhere.
    const machine = hostText(peers.nameOf(options.id), false);
    const voice = {
      ...commandVoice(options.key.cluster, hintsOf(options)),
      self: options.id,
      machine,
    };
    const seen = facts.reported.filter(({ type }) => SEEN_BY_ONE.has(type));
    const troubles = seen.map((fact) => sentenceOf(fact, voice).slice(0, MAX_TEXT_CHARACTERS));
    return troubles.slice(0, MAX_WARNINGS);
  }

  #beaconState(): Beacon["state"] {
    const { peers, formation } = this.#about;
    const core = peers.membership?.core;
    if (core?.role === "leader") return { type: "leader", term: core.term };
    if (core !== undefined) return { type: "member", term: core.term, leader: core.leader };
    if (formation.standing === "outside") return { type: "nonMember" };
    return { type: "waiting", for: formation.waitingFor };
  }
}
