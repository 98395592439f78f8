/** Starting a node: opens the data directory and the sockets, refuses with a sentence, and sets the
 *  loop going. */

import { formatAddress, DISCOVERY_PORT, isLoopback } from "../base/hosts.ts";
import { formatNodes } from "../base/lists.ts";
import type { CallbackRunner } from "../base/types.ts";
import { advice } from "../diagnostics/format.ts";
import { Discovery, type DiscoveryOptions } from "../discovery/discovery.ts";
import { type Clock, randomId } from "../os/clock.ts";
import { Endpoint } from "../transport/endpoint.ts";
import type { UdpSocket } from "../transport/types.ts";
import { BootstrapState } from "./bootstrap/bootstrap-state.ts";
import { Bootstrapper } from "./bootstrap/bootstrapper.ts";
import { type DataDirectory, openDataDirectory } from "./data-directory.ts";
import { openDataSocket } from "./data-socket.ts";
import { DiagnosticTracker } from "./diagnostic-tracker.ts";
import { type NodeEnvironment, systemEnvironment } from "./environment.ts";
import { RaftNode } from "./event-loop.ts";
import type { NodeEvent } from "./events.ts";
import { OutgoingRequests } from "./outgoing-requests.ts";
import { PauseMonitor } from "./pause-monitor.ts";
import { Peers } from "./peers.ts";
import { RequestRouter } from "./request-router.ts";
import { LoopScheduler } from "./scheduler.ts";
import { SelfDescription } from "./self-description.ts";
import { Shutdown } from "./shutdown.ts";
import { hintsOf, type NodeEdges, type NodeOptions, type RunningNode } from "./types.ts";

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
  envOf: (enter: CallbackRunner) => NodeEnvironment,
  options: NodeOptions,
): Promise<RaftNode> {
  let running: RaftNode | null = null;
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
      (datagram, from) => running?.handleDatagram(datagram, from),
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
      onDiscovered: (hint) => loop.handleAnnouncement(hint),
      onAddress: (address) => loop.handleAddress(address),
      multicastPort: options.multicastPort,
      now: clock.monotonicMs,
      after: clock.after,
    };
    loop.start(await Discovery.open(heard, discovery));
    const listening =
      options.listen === null
        ? `the network is up: other machines can reach this node on UDP port ${address.port}`
        : `the network is up: this node is now listening on ${formatAddress(socket.address)}`;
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
): RaftNode {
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
    maxDatagramBytes: datagramBytesMax,
    hello: () => description.hello(),
    pendingRequestBytes: () => loop.replica?.appends.heldBytes ?? 0,
    transmit: (datagram, address, plaintext) => socket.send(datagram, address, plaintext),
    onHello: (connection, hello, isNew) => loop.handleHello(connection, hello, isNew),
    onFrame: (connection, frame, nowMs) => loop.handleFrame(connection, frame, nowMs),
    onDuplicateId: (hello, address, again) => ending.claimed(hello, address, again),
  });
  const pauses = new PauseMonitor(timings.electionMinMs - timings.heartbeatMs, env.processorMs);
  const formation = new BootstrapState({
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
    outgoing: new OutgoingRequests(endpoint),
    turns: new LoopScheduler(clock, pauses, () => loop.runIteration()),
    facts: new DiagnosticTracker(),
  };
  const edges: NodeEdges = { ...given, peers: new Peers(given) };
  const description = new SelfDescription(edges);
  const ending = new Shutdown({ ...edges, description });
  const founding = new Bootstrapper(edges);
  const service = new RequestRouter({ ...edges, description, ending, founding });
  const loop = new RaftNode({ ...edges, description, ending, founding, service });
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
    `ignoring --size and --voters because cluster "${options.key.cluster}" was already bootstrapped with ${formatNodes(founded)}\n` +
      "To see how to add or remove members:",
    `${options.executable} members --help`,
  );
  emit({ type: "note", topic: "option ignored", text });
}
