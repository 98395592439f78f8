/** Starting a node: opens the data directory and the sockets, refuses with a sentence, and sets the
 *  loop going. */

import {
  type Address,
  addressText,
  DISCOVERY_PORT,
  fallbackPorts,
  isLoopback,
} from "../base/hosts.ts";
import { nodesText } from "../base/lists.ts";
import type { Enter } from "../base/types.ts";
import { advice } from "../diagnostics/format.ts";
import {
  Discovery,
  type DiscoveryOptions,
  type DiscoveryEnvironment,
  systemDiscovery,
} from "../discovery/discovery.ts";
import { type Clock, randomId, systemClock } from "../os/clock.ts";
import {
  hasFullSync,
  isNetworkDisk,
  lookForSpace,
  machineBootId,
  openRealDisk,
} from "../os/file-system.ts";
import { datagramSizes, ownHosts, processorMs, userAtHost } from "../os/host.ts";
import { acquireLock } from "../storage/directory/lock.ts";
import { LOG_LIMITS } from "../storage/types.ts";
import { Endpoint } from "../transport/endpoint.ts";
import { keyTagOf } from "../transport/key.ts";
import type { UdpSocket } from "../transport/types.ts";
import {
  type OpenUdpResult,
  openUdpSocket,
  type UdpSocketOptions,
} from "../transport/udp-socket.ts";
import { Formation } from "./bootstrap/bootstrap-state.ts";
import { Founding } from "./bootstrap/bootstrapper.ts";
import { type DataDirectory, type DataGround, openDataDirectory } from "./data-directory.ts";
import { NodeLoop, Pauses, Turns } from "./event-loop.ts";
import { FactWatch, type NodeEvent } from "./events.ts";
import { Outgoing } from "./outgoing-requests.ts";
import { Peers } from "./peers.ts";
import { Service } from "./request-router.ts";
import { SelfDescription } from "./self-description.ts";
import { Ending } from "./shutdown.ts";
import {
  hintsOf,
  type NodeEdges,
  type NodeOptions,
  type RunningNode,
  StartError,
} from "./types.ts";

const AGAIN_MS = 10_000;

/** Tells people here. */
type Emit = (event: NodeEvent) => void;

/** Starts a node on this machine. It runs until `stop`, `kill`, or its end; `ended` says which.
 *  Throws StartError when the directory, the port or the id cannot be had. */
export function startNode(options: NodeOptions): Promise<RunningNode> {
  return startNodeIn(systemEnvironment, options);
}

/** The same in any environment. */
export async function startNodeIn(
  envOf: (enter: Enter) => NodeEnvironment,
  options: NodeOptions,
): Promise<NodeLoop> {
  let running: NodeLoop | null = null;
  const env = envOf((run) => (running === null ? run() : running.enter(run)));
  const { clock, discovery, userHost, data } = env;
  const bootId = randomId(discovery.entropy);
  const emit: Emit = (event) => options.onEvent(event, clock.wallMs());
  const directory = openDataDirectory({
    path: options.dataDir,
    cluster: options.key.cluster,
    id: options.id,
    entropy: discovery.entropy,
    clock,
    userHost,
    hints: hintsOf(options),
    ground: data,
  });
  let { uncleanShutdown } = directory;
  try {
    const dataSocket = await openDataSocket(
      env,
      options,
      directory.identity.port,
      (datagram, from) => running?.takeDatagram(datagram, from),
    );
    const { socket, portTaken } = dataSocket;
    const loop = createLoop(env, directory, options, bootId, socket, emit);
    running = loop;
    const { address } = loop;
    directory.describeAddress(address);
    const { id, version, key, dataDir } = options;
    const { past, networkDisk, clusterId } = directory;
    const parent = directory.identity.founding?.parent ?? null;
    // Without a network a node that listens on all interfaces is still not confined to loopback.
    const shown = isLoopback(address.host) ? socket.address : address;
    const opened = { version, id, address: shown, dataDir, past, portTaken, networkDisk };
    emit({ type: "opened", cluster: key.cluster, auth: key.auth, clusterId, parent, ...opened });
    if (uncleanShutdown !== null) emit({ type: "unclean shutdown", ...uncleanShutdown });
    uncleanShutdown = null;
    sayOtherFounders(options, directory, emit);
    if (data.syncProblem !== null)
      emit({ type: "note", topic: "unsafe sync", text: data.syncProblem });
    const heard: DiscoveryOptions = {
      host: socket.address.host,
      peers: options.peers,
      remembered: directory.rememberedAddresses(),
      beacon: () => loop.beacon(),
      onHint: (hint) => loop.takeHint(hint),
      onAddress: (address) => loop.takeAddress(address),
      multicastPort: options.multicastPort,
      now: clock.monotonicMs,
      after: clock.after,
    };
    loop.begin(await Discovery.open(heard, discovery));
    const listening =
      options.listen === null
        ? `the network is up: other machines can reach this node on UDP port ${address.port}`
        : `the network is up: this node is now listening on ${addressText(socket.address)}`;
    void keepTrying({ ended: loop.ended, clock, emit }, dataSocket.listen, listening);
    return loop;
  } catch (error) {
    // Taking the lock has removed the evidence, so the next start could not report it.
    if (uncleanShutdown !== null) emit({ type: "unclean shutdown", ...uncleanShutdown });
    running?.kill();
    await running?.ended;
    directory.giveUp();
    throw error;
  }
}

/** Makes the parts of a node, one from the other, and the loop around them. Only what comes in
 *  finds its way up: what the endpoint opens, and the time for a turn. */
function createLoop(
  env: NodeEnvironment,
  directory: DataDirectory,
  options: NodeOptions,
  bootId: string,
  socket: UdpSocket,
  emit: Emit,
): NodeLoop {
  const { clock, userHost } = env;
  const { entropy } = env.discovery;
  const { id, key, listen, timings } = options;
  const { port } = socket.address;
  const { identity } = directory;
  directory.rememberPort(port === DISCOVERY_PORT + id ? null : port);
  const self = { id, incarnation: identity.incarnation, bootId };
  const receiveWindowBytes = Math.floor(socket.receiveBufferBytes / 2);
  const datagramBytesMax = env.datagramSizes(options.mtuBytes);
  const endpoint = new Endpoint({
    key,
    self: { kind: "node", identity: self },
    entropy,
    receiveWindowBytes,
    datagramBytesMax,
    hello: () => description.hello(),
    heldBytes: () => loop.member?.appends.heldBytes ?? 0,
    transmit: (datagram, address, plaintext) => socket.send(datagram, address, plaintext),
    onHello: (connection, hello, isNew) => loop.takeHello(connection, hello, isNew),
    onFrame: (connection, frame, nowMs) => loop.takeFrame(connection, frame, nowMs),
    onDouble: (hello, address, again) => ending.claimed(hello, address, again),
  });
  const pauses = new Pauses(timings.electionMinMs - timings.heartbeatMs, env.processorMs);
  const formation = new Formation({
    cluster: key.cluster,
    id,
    incarnation: self.incarnation,
    founders: options.founders,
    record: identity.founding,
    member: identity.member,
  });
  const wire = { socket, receiveWindowBytes, datagramBytesMax, endpoint };
  const about = { options, clock, entropy, self, userHost, directory, formation, emit };
  const given = {
    ...wire,
    ...about,
    ownHosts: () => (listen === null ? env.ownHosts(options.loopbackOnly) : [listen]),
    outgoing: new Outgoing(endpoint),
    turns: new Turns(clock, pauses, () => loop.turn()),
    facts: new FactWatch(),
  };
  const edges: NodeEdges = { ...given, peers: new Peers(given) };
  const description = new SelfDescription(edges);
  const ending = new Ending({ ...edges, description });
  const founding = new Founding(edges);
  const service = new Service({ ...edges, description, ending, founding });
  const loop = new NodeLoop({ ...edges, description, ending, founding, service });
  return loop;
}

/** Until when something is tried again, by which clock, and who is told how it goes. */
interface Trying {
  readonly ended: Promise<unknown>;
  readonly clock: Clock;
  readonly emit: Emit;
}

/** What others may take from a node, and give back: an address, a port. No node ends for want of
 *  it: `attempt` runs at once and every 10 s, does what is missing, and returns what is in the way,
 *  or null. That is said once, and `regained` when it is over. */
async function keepTrying(
  { ended, clock, emit }: Trying,
  attempt: () => Promise<string | null>,
  regained: string,
): Promise<void> {
  let isWell = true;
  let isOver = false;
  let cancel = (): void => {};
  void ended.then(() => {
    isOver = true;
    cancel();
  });
  const tryNow = async (): Promise<void> => {
    const problem = await attempt();
    if (isOver) return;
    const topic = problem === null ? "network up" : "network down";
    if ((problem === null) !== isWell) emit({ type: "note", topic, text: problem ?? regained });
    isWell = problem === null;
    cancel = clock.after(AGAIN_MS, () => void tryNow());
  };
  await tryNow();
}

/** Founders that are typed after the founding change nothing, and a person who typed them should
 *  know. */
function sayOtherFounders(options: NodeOptions, directory: DataDirectory, emit: Emit): void {
  const founded = directory.identity.founding?.founders.map(({ id }) => id);
  if (!options.foundersTyped || founded === undefined) return;
  if (founded.join() === options.founders.join()) return;
  const text = advice(
    `ignoring --size and --voters because cluster "${options.key.cluster}" was already bootstrapped with ${nodesText(founded)}\n` +
      "To see how to add or remove members:",
    `${options.executable} members --help`,
  );
  emit({ type: "note", topic: "option ignored", text });
}

// ---------------------------------------------------------------------------------------------
// The data socket: which port, and what if its address is not there yet.

const NO_NETWORK =
  "this machine has no network connection\nOther machines can reach this node as soon as a network link is up. No restart is needed.";

interface DataSocket {
  readonly socket: UdpSocket;
  /** The port that it should have had, when another program has it. */
  readonly portTaken: number | null;
  /** Listens if that is possible by now. Returns what is in the way, or null. */
  readonly listen: () => Promise<string | null>;
}

/** Binds the specified port, or fails. If none was specified, binds the previous port or the
 *  default, and if that is taken, a free one from 7401 to 7499. */
async function openDataSocket(
  env: NodeEnvironment,
  options: NodeOptions,
  lastPort: number | null,
  onDatagram: (datagram: Uint8Array, from: Address) => void,
): Promise<DataSocket> {
  const host = options.listen ?? (options.loopbackOnly ? "127.0.0.1" : "0.0.0.0");
  const wanted = options.port ?? lastPort ?? DISCOVERY_PORT + options.id;
  const fallbacks = options.port === null ? fallbackPorts(keyTagOf(options.key) + options.id) : [];
  for (const port of [wanted, ...fallbacks]) {
    const wish = { host, port, onDatagram };
    const opened = await env.openUdpSocket(wish);
    if (opened.ok) {
      const listen = async (): Promise<string | null> => missingText(env, host);
      return { socket: opened.socket, portTaken: port === wanted ? null : wanted, listen };
    }
    if (options.listen !== null && opened.code === "EADDRNOTAVAIL") return listenLater(env, wish);
    if (opened.code !== "EADDRINUSE")
      throw new StartError(`cannot listen on UDP port ${port} of ${host} (${opened.code})`, 8);
  }
  throw new StartError(
    options.port === null
      ? `all UDP ports from 7401 to 7499 are in use on ${host}\nChoose another port with --port, and allow it in the firewall.`
      : `cannot listen on UDP port ${wanted} of ${host} because it is already in use (EADDRINUSE)\nChoose another port, or omit --port to let the node pick a free port from 7401 to 7499.`,
    8,
  );
}

/** This machine may get the address later, lose it, and get it back (DHCP). */
function missingText(env: NodeEnvironment, host: string): string | null {
  if (isLoopback(host)) return null;
  const hosts = env.ownHosts(false);
  if (host === "0.0.0.0") return hosts.every(isLoopback) ? NO_NETWORK : null;
  if (hosts.includes(host)) return null;
  return `this machine does not have the address ${host} (from --listen), or its network link is down\nOther machines cannot reach this node until the address is available. The node keeps trying.`;
}

/** Until the address is there, a socket of this machine alone takes its place: what it sends to
 *  others is lost, as on any network. */
async function listenLater(env: NodeEnvironment, wish: UdpSocketOptions): Promise<DataSocket> {
  const { host, port } = wish;
  let socket = await openOrRefuse(env, { ...wish, host: "127.0.0.1", port: 0 });
  let isLate = true;
  const listen = async (): Promise<string | null> => {
    const missing = missingText(env, host);
    if (!isLate || missing !== null) return missing;
    const opened = await env.openUdpSocket(wish);
    if (!opened.ok) return opened.reason;
    isLate = false;
    await socket.close();
    socket = opened.socket;
    return null;
  };
  const proxy: UdpSocket = {
    address: { host, port },
    receiveBufferBytes: socket.receiveBufferBytes,
    queueDrops: () => socket.queueDrops?.() ?? 0,
    send: (datagram, to) => socket.send(datagram, to),
    close: () => socket.close(),
  };
  return { socket: proxy, portTaken: null, listen };
}

async function openOrRefuse(env: NodeEnvironment, wish: UdpSocketOptions): Promise<UdpSocket> {
  const opened = await env.openUdpSocket(wish);
  if (!opened.ok) throw new StartError(opened.reason, 8);
  return opened.socket;
}

// ---------------------------------------------------------------------------------------------
// What a node needs of its environment: time, entropy, a disk and a network. Here is this
// machine's; a simulation brings its own, and everything above is the same code.

export interface NodeEnvironment {
  readonly clock: Clock;
  /** Discovery's entropy is the node's too. */
  readonly discovery: DiscoveryEnvironment;
  /** "ana@lab-07" */
  readonly userHost: string;
  /** This machine's addresses, the most useful first. */
  readonly ownHosts: (loopbackOnly: boolean) => readonly string[];
  /** How large a sealed datagram to an address may be, given what was typed. */
  readonly datagramSizes: (mtuBytes: number | null) => (address: Address) => number;
  /** Processor time that this process has used. */
  readonly processorMs: () => number;
  readonly openUdpSocket: (options: UdpSocketOptions) => Promise<OpenUdpResult>;
  readonly data: DataGround;
}

const NO_FULL_SYNC =
  "this system does not support F_FULLFSYNC, so the disk may lose acknowledged entries in a power failure";

/** This machine as a node's environment. Whatever happens here goes into the node through
 *  `enter`. */
export function systemEnvironment(enter: Enter): NodeEnvironment {
  return {
    clock: {
      ...systemClock,
      after: (delayMs, run) => systemClock.after(delayMs, () => enter(run)),
      soon: (run) => systemClock.soon(() => enter(run)),
    },
    discovery: {
      ...systemDiscovery,
      openLan: (options) =>
        systemDiscovery.openLan({
          ...options,
          onDatagram: (...arrived) => enter(() => options.onDatagram(...arrived)),
        }),
    },
    userHost: userAtHost(),
    ownHosts,
    datagramSizes,
    processorMs,
    openUdpSocket: (options) =>
      openUdpSocket({
        ...options,
        onDatagram: (...arrived) => enter(() => options.onDatagram(...arrived)),
      }),
    data: {
      lock: (path, holder) =>
        acquireLock(path, { ...holder, pid: process.pid, machineBootId: machineBootId() }),
      openDisk: (path) => openRealDisk(path, true, enter),
      isNetworkDisk,
      lookForSpace: (path, done) => lookForSpace(path, (space) => enter(() => done(space))),
      limits: LOG_LIMITS,
      syncProblem: hasFullSync() ? null : NO_FULL_SYNC,
    },
  };
}
