/** Starting a node: opens the data directory and the sockets, refuses with a sentence, and sets the
 *  loop going. */

import { formatAddress, DISCOVERY_PORT, isLoopback } from "../base/hosts.ts";
import { formatNodes } from "../base/lists.ts";
import type { CallbackRunner } from "../base/types.ts";
import { advice } from "../diagnostics/format.ts";
import { Discovery, type DiscoveryOptions } from "../discovery/discovery.ts";
import { type Clock, randomId } from "../os/clock.ts";
import { type DataDirectory, openDataDirectory } from "./data-directory.ts";
import { openDataSocket } from "./data-socket.ts";
import { type NodeEnvironment, systemEnvironment } from "./environment.ts";
import type { Emit } from "./events.ts";
import { RaftNode } from "./node.ts";
import { commandSuggestionsFor, type NodeOptions, type RunningNode } from "./types.ts";

const NETWORK_CHECK_INTERVAL_MS = 10_000;

/** Starts a node on this machine. It runs until `stop`, `kill`, or its end; `ended` says which.
 *  Throws StartError when the directory, the port or the id cannot be had. */
export function startNode(options: NodeOptions): Promise<RunningNode> {
  return startNodeIn(systemEnvironment, options);
}

/** The same in any environment. */
export async function startNodeIn(
  createEnvironment: (enter: CallbackRunner) => NodeEnvironment,
  options: NodeOptions,
): Promise<RaftNode> {
  let running: RaftNode | null = null;
  const env = createEnvironment((run) => (running === null ? run() : running.enter(run)));
  const { clock, discovery, userHost, storage: data } = env;
  const bootId = randomId(discovery.entropy);
  const emit: Emit = (event) => options.onEvent(event, clock.wallMs());
  const directory = openDataDirectory({
    path: options.dataDir,
    cluster: options.key.cluster,
    id: options.id,
    entropy: discovery.entropy,
    clock,
    userHost,
    hints: commandSuggestionsFor(options),
    storage: data,
  });
  let { uncleanShutdown } = directory;
  try {
    const dataSocket = await openDataSocket(
      env,
      options,
      directory.identity.port,
      (datagram, from) => running?.dispatcher.handleDatagram(datagram, from),
    );
    const { socket, unavailablePort } = dataSocket;
    const { port } = socket.address;
    directory.rememberPort(port === DISCOVERY_PORT + options.id ? null : port);
    const self = { id: options.id, incarnation: directory.identity.incarnation, bootId };
    const node = new RaftNode(options, { env, directory, socket, self, emit });
    running = node;
    const { address } = node;
    directory.recordAddressInLock(address);
    const { id, version, key, dataDir } = options;
    const { existingState, networkDisk, clusterId } = directory;
    const predecessor = directory.identity.bootstrapRecord?.predecessor ?? null;
    // Without a network a node that listens on all interfaces is still not confined to loopback.
    const reportedAddress = isLoopback(address.host) ? socket.address : address;
    const details = {
      version,
      id,
      address: reportedAddress,
      dataDir,
      existingState,
      unavailablePort,
      networkDisk,
    };
    emit({
      type: "started",
      cluster: key.cluster,
      auth: key.auth,
      clusterId,
      predecessor,
      ...details,
    });
    if (uncleanShutdown !== null) emit({ type: "unclean shutdown", ...uncleanShutdown });
    uncleanShutdown = null;
    warnIfInitialVotersDiffer(options, directory, emit);
    if (data.syncProblem !== null)
      emit({ type: "notice", topic: "unsafe sync", text: data.syncProblem });
    const discoveryOptions: DiscoveryOptions = {
      host: socket.address.host,
      peers: options.peers,
      remembered: directory.rememberedAddresses(),
      beacon: () => node.beacon(),
      onDiscovered: (discovered) => node.dispatcher.handleDiscovered(discovered),
      onAddress: (address) => node.dispatcher.handleAddress(address),
      multicastPort: options.multicastPort,
      now: clock.monotonicMs,
      after: clock.after,
    };
    node.start(await Discovery.open(discoveryOptions, discovery));
    const networkUpText =
      options.listen === null
        ? `the network is up: other machines can reach this node on UDP port ${address.port}`
        : `the network is up: this node is now listening on ${formatAddress(socket.address)}`;
    void watchNetwork({ ended: node.ended, clock, emit }, dataSocket.listen, networkUpText);
    return node;
  } catch (error) {
    // Taking the lock has removed the evidence, so the next start could not report it.
    if (uncleanShutdown !== null) emit({ type: "unclean shutdown", ...uncleanShutdown });
    running?.kill();
    await running?.ended;
    directory.closeAfterFailedStart();
    throw error;
  }
}

/** Until when something is tried again, by which clock, and who is told how it goes. */
interface NetworkWatchDependencies {
  readonly ended: Promise<unknown>;
  readonly clock: Clock;
  readonly emit: Emit;
}

/** What others may take from a node, and give back: an address, a port. No node ends for want of
 *  it: `tryListen` runs at once and every 10 s, does what is missing, and returns what is in the way,
 *  or null. That is said once, and `networkUpText` when it is over. */
async function watchNetwork(
  { ended, clock, emit }: NetworkWatchDependencies,
  tryListen: () => Promise<string | null>,
  networkUpText: string,
): Promise<void> {
  let wasUp = true;
  let hasEnded = false;
  let cancel = (): void => {};
  void ended.then(() => {
    hasEnded = true;
    cancel();
  });
  const check = async (): Promise<void> => {
    const problem = await tryListen();
    if (hasEnded) return;
    const topic = problem === null ? "network up" : "network down";
    if ((problem === null) !== wasUp)
      emit({ type: "notice", topic, text: problem ?? networkUpText });
    wasUp = problem === null;
    cancel = clock.after(NETWORK_CHECK_INTERVAL_MS, () => void check());
  };
  await check();
}

/** Founders that are typed after the founding change nothing, and a person who typed them should
 *  know. */
function warnIfInitialVotersDiffer(
  options: NodeOptions,
  directory: DataDirectory,
  emit: Emit,
): void {
  const bootstrapVoters = directory.identity.bootstrapRecord?.initialMembers.map(({ id }) => id);
  if (!options.foundersTyped || bootstrapVoters === undefined) return;
  if (bootstrapVoters.join() === options.initialVoters.join()) return;
  const text = advice(
    `ignoring --size and --voters because cluster "${options.key.cluster}" was already bootstrapped with ${formatNodes(bootstrapVoters)}\n` +
      "To see how to add or remove members:",
    `${options.executable} members --help`,
  );
  emit({ type: "notice", topic: "option ignored", text });
}
