/** The loop of a node: what comes in, what the core answers, what is written, what is sent, and who
 *  is told.
 *
 *      founding ──founded by all, or let in──> member ──stopped, or broken──> ended
 *
 *  Whatever comes in is taken at once and asks for a turn. What follows from it is done in `runIteration`,
 *  from its top to its end. The parts know nothing of the loop (start.ts makes them). */

import { Histogram, LATENCY_BOUNDS_MS } from "../base/histogram.ts";
import type { Address } from "../base/hosts.ts";
import type { BootstrapRecord, MonotonicMs } from "../base/types.ts";
import { type Beacon, isDiscoveryDatagram } from "../discovery/beacon.ts";
import type { DiscoveredNode } from "../discovery/discovered-nodes.ts";
import type { Discovery } from "../discovery/discovery.ts";
import { HostRateLimiter } from "../discovery/rate-limiter.ts";
import { MAINTENANCE_SLACK_MS } from "../os/clock.ts";
import type { Frame } from "../protocol/frames.ts";
import type { NodeHello } from "../protocol/hello.ts";
import type { NodeReport } from "../protocol/requests.ts";
import type { CoreEvent } from "../raft/ready.ts";
import { hasKeyTag } from "../transport/key.ts";
import { UNRESPONSIVE_TIMEOUT_MS } from "../transport/peer.ts";
import type { Connection } from "../transport/types.ts";
import { Announcer } from "./announcer.ts";
import type { NodeEnd } from "./events.ts";
import { MemberWatch } from "./member-watch.ts";
import { collectMetrics } from "./metrics.ts";
import { KEEP_ALIVE_MS } from "./peers.ts";
import { CATCH_UP_BYTES_A_TURN } from "./replica/catch-up.ts";
import { Replica } from "./replica/replica.ts";
import { coreEventLine, MessageTrace } from "./trace.ts";
import type { NodeMetrics, NodeMeasures, NodeParts, RunningNode } from "./types.ts";

/** How often a node checks its peers and its directory for problems while something is changing. */
const CHECK_INTERVAL_MS = 100;
/** How often it checks while the cluster is steady (see `#isSteady`). */
const STEADY_CHECK_INTERVAL_MS = 1_000;

export class RaftNode implements RunningNode {
  readonly #parts: NodeParts;
  #memberWatch: MemberWatch | null = null;
  #announcer: Announcer | null = null;
  /** Beacons that lead to a question. */
  readonly #hinted = new HostRateLimiter();
  readonly #messages = new MessageTrace();
  #lastCheckMs: MonotonicMs = -Infinity;
  /** Whether the last check found a leader and no problem, and the core has had no event since. */
  #wasSteady = false;
  #keepAliveAtMs: MonotonicMs = 0;
  #leaderChanges = 0;

  constructor(parts: NodeParts) {
    this.#parts = parts;
  }

  // ------------------------------------------------------------------------------------------
  // What comes in.

  /** The one way in: `run` takes in a timer, a datagram or an ended write. A broken invariant of
   *  ours ends this node, loudly, and never the program around it. */
  enter(run: () => void): void {
    try {
      run();
    } catch (error) {
      void this.#parts.ending.fail(error);
    }
  }

  /** The first turn. Throws StartError when the directory's log cannot be used. */
  start(discovery: Discovery): void {
    const { directory, founding, peers, ending, turns } = this.#parts;
    ending.discovery = discovery;
    this.#announcer = new Announcer(discovery, peers);
    const { identity, isCopy } = directory;
    if (identity.member || isCopy) this.#beginMember(identity.founding);
    this.enter(() => this.#beginMember(founding.start()));
    turns.schedule();
  }

  /** A datagram of the data socket: discovery's, or sealed. */
  handleDatagram(datagram: Uint8Array, from: Address): void {
    const { ending, socket, endpoint, turns } = this.#parts;
    if (ending.isOver) return;
    if (isDiscoveryDatagram(datagram)) {
      const reply = ending.discovery?.receive(datagram, from) ?? null;
      if (reply !== null) socket.send(reply, from);
    } else endpoint.receive(datagram, from, this.#now());
    turns.schedule();
  }

  /** What was in a datagram. */
  handleFrame(connection: Connection, frame: Frame, nowMs: MonotonicMs): void {
    const { service, outgoing, founding, peers, endpoint, options } = this.#parts;
    const { remote } = connection;
    if (frame.type === "request")
      return service.handleRequest(connection, frame, this.replica, nowMs);
    if (frame.type === "response")
      return outgoing.handleResponse(connection, frame.requestId, frame.body, nowMs);
    if (remote.kind !== "node") return;
    if (frame.type === "membershipNotice")
      return this.#beginMember(founding.handleMembershipNotice(remote.hello, frame));
    if (frame.type === "shutdown") {
      peers.handleGoodbye(remote.identity, nowMs);
      this.#lastCheckMs = -Infinity;
      endpoint.disconnect(connection);
      // Nothing is signed any more with a process that has gone.
      return this.#beginMember(founding.advance());
    }
    if (options.verbose && frame.type === "raft" && this.replica !== null) {
      const { message, bytes } = frame;
      this.#trace("message", this.#messages.line(options.id, remote.identity.id, message, bytes));
    }
    this.replica?.takeFrame(connection, remote.identity, frame, nowMs);
  }

  /** A node was met, or what a met one says of itself has changed. */
  handleHello(connection: Connection, hello: NodeHello, isNew: boolean): void {
    const { peers, endpoint, founding, turns } = this.#parts;
    if (peers.hasLeft(hello.bootId)) return endpoint.disconnect(connection);
    const nowMs = this.#now();
    peers.handleHello(hello, connection.remote.address, nowMs);
    this.#beginMember(founding.handleHello(hello));
    founding.maybeSendMembership(connection, hello);
    this.replica?.met(connection, isNew, nowMs);
    if (isNew) endpoint.helloChanged(nowMs);
    this.#lastCheckMs = -Infinity;
    turns.schedule();
  }

  /** Somebody says where a node is. */
  handleAnnouncement({ beacon, address }: DiscoveredNode): void {
    const { options, peers, endpoint, ending, turns } = this.#parts;
    const { key } = options;
    if (ending.isOver || beacon.isShuttingDown) return;
    if (beacon.cluster !== key.cluster || !hasKeyTag(key, beacon.keyTag)) return;
    const nowMs = this.#now();
    if (peers.isInContact(beacon.id, beacon.bootId, nowMs)) return;
    // Once, and not for ever new ones: anybody can make a beacon.
    if (!this.#hinted.tryConsume(address.host, nowMs)) return;
    endpoint.dial(address, nowMs, 1);
    turns.schedule();
  }

  /** One that was typed or is remembered: dialed until somebody is met there. */
  handleAddress(address: Address): void {
    this.#parts.peers.addAddress(address);
    this.#lastCheckMs = -Infinity;
    this.#parts.turns.schedule();
  }

  // ------------------------------------------------------------------------------------------
  // One turn.

  runIteration(): void {
    const { endpoint, turns, emit } = this.#parts;
    const nowMs = this.#now();

    // Time has passed: for those who fell silent, and for what waits.
    endpoint.tick(nowMs);

    if (this.replica !== null) this.#askCore(this.replica, nowMs);
    if (nowMs >= this.#nextCheckMs(nowMs)) this.#lookAround(nowMs);
    this.#announcer?.tick(nowMs);

    // Everything that was sent since the last turn leaves, in as few datagrams as possible. Only
    // then comes what nobody else waits for.
    endpoint.flush(nowMs);
    if (this.replica !== null) this.#writeAndCatchUp(this.replica, nowMs);

    turns.scheduleBy(this.#nextDeadlineMs(nowMs), nowMs);
    const text = turns.pauses.recordIteration(nowMs, this.#now(), this.replica !== null);
    if (text !== null) emit({ type: "note", topic: "paused", text });
  }

  /** The core has taken in what arrived. Now it answers, until it has nothing more to say. */
  #askCore(replica: Replica, nowMs: MonotonicMs): void {
    replica.tick(nowMs);
    while (this.#carryOut(replica, nowMs) || replica.appends.release(nowMs));
  }

  /** One answer of the core, in this order. What depends on a write is not in it: the core holds
   *  that back until the write has ended. */
  #carryOut(replica: Replica, nowMs: MonotonicMs): boolean {
    const ready = replica.core.takeReady();
    // What is written. Entries follow at the end of the turn, all in one batch.
    if (ready.hardState !== null) replica.writeHardState(ready.hardState);
    if (ready.internalEntry !== null) replica.appendOfCore(ready.internalEntry);
    // What is sent.
    for (const message of ready.messages) replica.send(message);
    for (const order of ready.sends) replica.sendEntries(order, nowMs);
    for (const order of ready.snapshots) replica.sendHead(order);
    // Who is told: people, then whoever waits for an entry or for a read.
    for (const event of ready.events) this.#tell(replica, event, nowMs);
    if (ready.committed !== null) replica.committed(ready.committed, nowMs);
    for (const { readId, index } of ready.reads) replica.reads.indexKnown(readId, index, nowMs);
    return ready.sends.length > 0;
  }

  /** What the core has done, for people, clients and those outside. */
  #tell(replica: Replica, event: CoreEvent, nowMs: MonotonicMs): void {
    const { options, peers, service, founding, ending } = this.#parts;
    replica.leaderChanged(event, nowMs);
    this.#wasSteady = false;
    if (event.type === "leader") {
      const isLed = event.leader !== null;
      peers.leaderSinceMs = isLed ? nowMs : null;
      this.#announcer?.leaderChanged(nowMs);
      if (isLed) this.#leaderChanges += 1;
      if (isLed) service.notifyClientsOfLeader();
    }
    if (event.type === "configuration" && event.reason === "committed")
      founding.broadcastMembership();
    if (!ending.isLeaving) this.#memberWatch?.handleCoreEvent(event, nowMs);
    // The role event has already reported that this node is the leader.
    const isRedundant = event.type === "leader" && event.leader === options.id;
    if (options.verbose && !isRedundant) this.#trace("core", coreEventLine(event));
  }

  #nextCheckMs(nowMs: MonotonicMs): MonotonicMs {
    const intervalMs = this.#isSteady(nowMs) ? STEADY_CHECK_INTERVAL_MS : CHECK_INTERVAL_MS;
    return this.#lastCheckMs + intervalMs;
  }

  /** Reports whether a check is unlikely to find anything. Cheap enough for every iteration. */
  #isSteady(nowMs: MonotonicMs): boolean {
    const { outgoing, endpoint } = this.#parts;
    if (!this.#wasSteady || outgoing.hasPending) return false;
    for (const { unansweredSinceMs: unansweredMs } of endpoint.nodes())
      if (nowMs - unansweredMs >= UNRESPONSIVE_TIMEOUT_MS) return false;
    return true;
  }

  /** Dials unconnected peers, expires forwarded requests and reports problems. */
  #lookAround(nowMs: MonotonicMs): void {
    const { peers, endpoint, directory, founding, description, ending, facts, emit } = this.#parts;
    this.#lastCheckMs = nowMs;
    this.#parts.outgoing.tick(nowMs);
    this.#parts.service.tick();
    for (const address of peers.takeAddressesToDial(nowMs)) endpoint.dial(address, nowMs);
    peers.refresh();
    directory.tick(nowMs);
    if (nowMs >= this.#keepAliveAtMs) {
      this.#keepAliveAtMs = nowMs + KEEP_ALIVE_MS;
      endpoint.helloChanged(nowMs);
      founding.broadcastMembership();
    }
    this.#beginMember(founding.advance());
    const found = [
      ...(ending.discovery === null ? [] : founding.diagnose(ending.discovery.report())),
      // Whoever goes misses nobody.
      ...(ending.isLeaving ? [] : (this.#memberWatch?.check(nowMs) ?? [])),
      ...(this.replica?.facts ?? []),
      ...description.facts,
    ];
    for (const event of facts.update(found, nowMs)) emit(event);
    this.#wasSteady = found.length === 0 && (this.replica?.core.leader ?? null) !== null;
  }

  /** Behind the flush: others wait for what that sends, and nobody for this disk alone, nor for old
   *  entries. */
  #writeAndCatchUp(replica: Replica, nowMs: MonotonicMs): void {
    const { endpoint, turns } = this.#parts;
    replica.writeRecords(nowMs);
    if (replica.owesOld) {
      this.#sendOld(replica, nowMs);
      endpoint.flush(nowMs);
    }
    // Parts of old entries, a few a turn; whatever arrived meanwhile goes first.
    if (endpoint.flushBackground(nowMs)) turns.schedule();
    replica.log.releaseReadBuffers();
  }

  #sendOld(replica: Replica, nowMs: MonotonicMs): void {
    for (let bytes = 0; replica.owesOld;) {
      bytes += replica.sendOld(nowMs);
      if (bytes >= CATCH_UP_BYTES_A_TURN) return this.#parts.turns.schedule();
      this.#carryOut(replica, nowMs);
    }
  }

  #nextDeadlineMs(nowMs: MonotonicMs): MonotonicMs {
    return Math.min(
      this.#parts.endpoint.nextDeadlineMs(),
      this.replica?.nextDeadlineMs() ?? Infinity,
      this.#nextCheckMs(nowMs) + (this.#wasSteady ? MAINTENANCE_SLACK_MS : 0),
    );
  }

  // ------------------------------------------------------------------------------------------

  /** From now on this node votes, leads, counts and answers clients. `record`: null: nothing has
   *  changed. What is heard before the first turn may have made it a member already. */
  #beginMember(record: BootstrapRecord | null): void {
    if (record === null || this.replica !== null) return;
    const { directory, endpoint, peers, ending, turns, emit } = this.#parts;
    const nowMs = this.#now();
    const store = directory.openStore(record, (text) => void ending.close({ type: "disk", text }));
    for (const text of store.notes) emit({ type: "note", topic: "recovery", text });
    const replica = new Replica(this.#parts, store);
    peers.membership = replica;
    this.#memberWatch = new MemberWatch(this.#parts, replica.core, () => replica.leaderCommitIndex);
    for (const connection of endpoint.connections()) replica.met(connection, true, nowMs);
    turns.schedule();
  }

  /** The member that runs here; null before the founding, and outside. */
  get replica(): Replica | null {
    return this.#parts.peers.membership;
  }

  #trace(of: "message" | "core", text: string | null): void {
    if (text !== null) this.#parts.emit({ type: "trace", of, text });
  }

  #now(): MonotonicMs {
    return this.#parts.clock.monotonicMs();
  }

  // ------------------------------------------------------------------------------------------
  // The node as whoever started it sees it.

  get ended(): Promise<NodeEnd> {
    return this.#parts.ending.ended;
  }

  get address(): Address {
    return this.#parts.peers.localAddress();
  }

  beacon(): Beacon {
    const { description, ending } = this.#parts;
    return description.beacon(ending.isLeaving || ending.isOver);
  }

  report(): NodeReport {
    return this.#parts.description.report();
  }

  measures(): NodeMeasures {
    const replica = this.replica;
    return {
      longestSilenceMs: replica?.core.status().longestContactGapMs ?? 0,
      leaderChanges: this.#leaderChanges,
      syncs: replica?.log.syncLatency ?? new Histogram(LATENCY_BOUNDS_MS),
      appends: replica?.appends.took ?? new Histogram(LATENCY_BOUNDS_MS),
    };
  }

  metrics(): Promise<NodeMetrics> {
    return collectMetrics(this.#parts);
  }

  stop(): Promise<void> {
    return this.#parts.ending.stop();
  }

  kill(): void {
    void this.#parts.ending.close({ type: "killed" });
  }
}
