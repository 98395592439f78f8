/** Formats the events of a simulation as the lines that `raft simulate` prints. */

import { formatNodes } from "../../base/lists.ts";
import type { NodeId } from "../../base/types.ts";
import type { MessageFault, SimulationEvent } from "../../teaching/simulator/simulation.ts";
import type { NodeTraceEvent, ObserverEvent, PartitionChange } from "../../formats/trace/events.ts";
import { formatMessage, formatNodeEvent } from "../../formats/trace/format.ts";

const FAULT_LABELS: Readonly<Record<MessageFault, string>> = {
  lost: "DROPPED (packet loss)",
  duplicated: "DUPLICATED",
  delayed: "DELAYED",
  partitioned: "DROPPED (partition)",
};

/** Formats the events of one simulation, which it must receive in order. */
export class SimulationLines {
  readonly #isTrace: boolean;
  /** The nodes that have had a Raft core, and have therefore completed the bootstrap. */
  readonly #members = new Set<NodeId>();
  /** The nodes whose start has been reported, but whose Raft core has not started yet. */
  readonly #launched = new Set<NodeId>();
  readonly #leaders = new Set<NodeId>();

  /** @param isTrace - True to include messages, their faults, votes and the client's requests. */
  constructor(isTrace: boolean) {
    this.#isTrace = isTrace;
  }

  /** Returns the lines for an event. Each starts with the simulated time, such as "   1.612". */
  format(event: SimulationEvent): readonly string[] {
    const seconds = (event.timeMs / 1_000).toFixed(3).padStart(8);
    return this.#describe(event).map((line) => `${seconds}  ${line}`);
  }

  #describe(event: SimulationEvent): readonly string[] {
    if ("state" in event) return this.#describeNodeEvent(event);
    switch (event.type) {
      case "launch":
        this.#launched.add(event.node);
        return [`node ${event.node} starts`];
      case "down": {
        if (event.cause === "paused") return [`${this.#formatNode(event.node)} is paused`];
        const line = `${this.#formatNode(event.node)} crashes`;
        this.#leaders.delete(event.node);
        return [line];
      }
      case "up":
        return [`node ${event.node} resumes`];
      case "partition":
        return event.change === undefined ? [] : [this.#formatPartition(event.change)];
      case "fault":
      case "datagram": {
        if (!this.#isTrace) return [];
        const contents = event.type === "fault" ? formatMessage(event.message) : event.contents;
        return [`${event.from} -> ${event.to}  ${FAULT_LABELS[event.fault]}: ${contents}`];
      }
      case "request":
        return this.#isTrace ? [`client sends "${event.text}"`] : [];
      case "response":
        return [formatResponse(event)];
      case "read request":
        return this.#isTrace ? [`client reads from node ${event.via}`] : [];
      case "read response":
        if (event.hasFailed) return [`client fails to read from node ${event.via}`];
        return [`client has read ${event.text === null ? "no entry" : `"${event.text}"`}`];
      case "action":
        return [`user action: ${event.text}`];
      case "ignored timeout":
        return [`the election timer of node ${event.target} is not running`];
      // A scenario prints its notes as headings, and only `raft ui` reports an overflow.
      case "note":
      case "idle":
      case "overflow":
        return [];
    }
  }

  #describeNodeEvent(event: NodeTraceEvent): readonly string[] {
    const { node } = event;
    const isMember = this.#members.has(node);
    this.#members.add(node);
    if (event.state.role === "leader") this.#leaders.add(node);
    else this.#leaders.delete(node);
    if (event.type === "start") {
      const isReported = this.#launched.delete(node);
      if (!isMember) return [`node ${node} completes the cluster bootstrap and is now a member`];
      return isReported ? [] : [`node ${node} starts`];
    }
    const changes = event.changes.filter(
      ({ type }) => this.#isTrace || (type !== "vote" && type !== "yield"),
    );
    return formatNodeEvent({ ...event, changes }).flatMap(({ source, text }) => {
      if (source === "core") return [`node ${node} ${text}`];
      return this.#isTrace ? [text] : [];
    });
  }

  #formatPartition({ node, peer, isIsolated }: PartitionChange): string {
    if (peer !== undefined)
      return `the link between nodes ${node} and ${peer} is ${isIsolated ? "cut" : "healed"}`;
    return isIsolated
      ? `${this.#formatNode(node)} is partitioned from the other nodes`
      : `the partition of node ${node} ends`;
  }

  #formatNode(id: NodeId): string {
    return `node ${id}${this.#leaders.has(id) ? " (the leader)" : ""}`;
  }
}

function formatResponse(event: Extract<ObserverEvent, { type: "response" }>): string {
  const { text, index, result, error } = event;
  if (event.hasFailed === true) return `client fails to append "${text}": ${error}`;
  if (result === undefined) return `client stops waiting for "${text}": ${error}`;
  const { term, persistedOn, tookMs } = result;
  const nodes = persistedOn.length === 0 ? "a majority of the nodes" : formatNodes(persistedOn);
  const where = `index ${index}, term ${term}, stored on ${nodes}`;
  return `client receives the acknowledgment for "${text}" after ${tookMs.toFixed(1)} ms: ${where}`;
}
