/** Performs the actions of the playground's user on a simulated cluster. */

import type { NodeId } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { InvalidRun, type UserAction } from "../playground/run.ts";
import type { SimMachine } from "./machine.ts";
import { HEALTHY_LINK } from "./network.ts";
import type { RecordedRun } from "./recorded-run.ts";
import type { Simulation } from "./simulation.ts";

/**
 * The time after which the client of a leader stops waiting. It is below the shortest election
 * timeout, so that the client does not repeat its request to the next leader.
 */
export const CLIENT_TIMEOUT_MS = 200;
/**
 * The time after which the client of any node but the leader stops waiting. It is longer than
 * `CLIENT_TIMEOUT_MS`, because such a client first tries in vain to reach the leader.
 */
const FORWARDED_CLIENT_TIMEOUT_MS = 700;
/** The link between a client and its node. It is fast, so that a request arrives at once. */
const CLIENT_LINK = { ...HEALTHY_LINK, minDelayMs: 0.01, maxDelayMs: 0.01 };

/**
 * Performs an action now. An action that changes nothing, such as the crash of a node that has
 * already crashed, is ignored.
 *
 * @throws {InvalidRun} If the action names an unknown node, or a message that is not in flight.
 */
export function performAction(run: RecordedRun, action: UserAction): void {
  if ("message" in action)
    return holdMessage(run, action.message, action.type === "drop" ? Infinity : action.delayMs);
  const { simulation } = run;
  const machine = machineOf(simulation, action.node);
  switch (action.type) {
    case "crash":
      return machine.running ? simulation.crash(machine) : undefined;
    case "restart":
      return simulation.start(machine);
    case "pause":
    case "resume":
      return simulation.setPaused(machine, action.type === "pause");
    case "timeout":
      return simulation.expireElectionTimer(machine);
    case "isolate":
    case "reconnect": {
      const peers = [...simulation.cluster.machines.keys()];
      return simulation.setLinksCut(machine.id, peers, action.type === "isolate");
    }
    case "cut":
    case "heal": {
      const peer = machineOf(simulation, action.peer);
      return simulation.setLinksCut(machine.id, [peer.id], action.type === "cut");
    }
    case "send":
      return startClient(simulation, machine, async (client) => {
        await simulation.append(client, action.text, { via: machine.id });
      });
    case "read":
      return startClient(simulation, machine, (client) => simulation.read(client, machine.id));
  }
}

/** Describes an action as a command in lowercase, such as "crash node 1". */
export function describeAction(action: UserAction): string {
  switch (action.type) {
    case "crash":
    case "restart":
    case "pause":
    case "resume":
    case "isolate":
    case "reconnect":
      return `${action.type} node ${action.node}`;
    case "timeout":
      return `time out node ${action.node}`;
    case "cut":
    case "heal":
      return `${action.type} the link between nodes ${action.node} and ${action.peer}`;
    case "send":
      return `send "${action.text}" to node ${action.node}`;
    case "read":
      return `read from node ${action.node}`;
    case "drop":
      return "drop a message";
    case "delay":
      return `delay a message by ${action.delayMs} ms`;
  }
}

function machineOf({ cluster }: Simulation, id: NodeId): SimMachine {
  const machine = cluster.machines.get(id);
  if (machine !== undefined) return machine;
  throw new InvalidRun(`An action of the run names node ${id}, which this cluster does not have.`);
}

function holdMessage(run: RecordedRun, id: number, delayMs: number): void {
  const datagram = run.datagramOf(id);
  if (datagram === null)
    throw new InvalidRun("An action of the run names a message that is not in flight.");
  if (delayMs === Infinity) run.endFlight(datagram);
  run.simulation.hold(datagram, delayMs);
}

/**
 * Runs `work` in a new client that can reach only `machine`. Any other client would discover the
 * leader, and never talk to the node that the user has chosen.
 */
export function startClient(
  { cluster }: Simulation,
  machine: SimMachine,
  work: (client: RaftClient) => Promise<void>,
  timeoutMs = machine.node?.replica?.core.role === "leader"
    ? CLIENT_TIMEOUT_MS
    : FORWARDED_CLIENT_TIMEOUT_MS,
): void {
  const simClient = cluster.addClient({ timeoutMs });
  const { network } = cluster;
  network.setQuality(simClient.host, machine.host, CLIENT_LINK);
  network.setQuality(machine.host, simClient.host, CLIENT_LINK);
  for (const other of cluster.machines.values()) {
    if (other === machine) continue;
    network.cut(simClient.host, other.host);
    network.cut(other.host, simClient.host);
  }
  void simClient
    .connect()
    .then(work)
    .then(() => simClient.kill());
}
