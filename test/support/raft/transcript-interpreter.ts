/**
 * Runs the transcripts in test/unit/raft/transcripts. A transcript has one command per line,
 * followed by the command's output, which is indented by two spaces. N and M are node IDs.
 *
 * Setup commands:
 *
 *     cluster 1 2 3 [learners 4] [non-members 5]
 *     log N: 1 1 4        Set the terms of the entries in N's initial log.
 *     term N: 7           Set N's initial term.
 *     start               End the setup and start the nodes.
 *
 * Time:
 *
 *     timeout N           Advance the clock by an election timeout, and tick only N.
 *     tick N              Advance the clock to N's next deadline, and tick N.
 *     pass MS             Advance the clock without ticking any node.
 *     run MS              Run all nodes and deliver all messages. Heartbeats are not shown.
 *
 * Network (FILTER is a link such as 1->2 or *->2, a message type, or both):
 *
 *     deliver             Deliver all messages, including the messages that they cause.
 *     deliver FILTER      Deliver the matching messages, or with "one" only the oldest.
 *     drop FILTER         Discard the matching messages.
 *     duplicate FILTER    Add a copy of each matching message.
 *     hold FILTER         Set the matching messages aside until "release".
 *     cut N->M            Lose all messages on a link until "heal".
 *
 * Requests:
 *
 *     propose N [COUNT]   Propose a record with COUNT entries on N.
 *     read N ID           Start a linearizable read on N.
 *     transfer N M        Ask N to transfer leadership to M.
 *     change N TYPE M     Ask N to add, addLearner, promote, demote or remove M.
 *
 * Disks and processes:
 *
 *     disk N slow|fast    Choose whether N's writes wait for the next two commands.
 *     write N             Complete N's log write.
 *     vote-write N        Complete N's write of its term and vote.
 *     trim N COUNT        Trim up to COUNT of N's oldest committed records.
 *     crash N, restart N  Stop N without syncing its disk, or start it again.
 *     status              Show the state of every node.
 */

import type { NodeId } from "../../../src/base/types.ts";
import { ClusterFixture } from "./cluster-fixture.ts";
import { formatMessage } from "./transcript-format.ts";
import type { Envelope } from "./node-fixture.ts";

/** Runs the commands of a transcript, and returns the transcript with its actual output. */
export function runTranscript(text: string): string {
  const script = new Interpreter();
  const out: string[] = [];
  for (const line of text.split("\n")) {
    if (line.startsWith("  ")) continue;
    out.push(line);
    if (line.trim() === "" || line.startsWith("#")) continue;
    out.push(...script.run(line.trim().split(/\s+/)).map((result) => `  ${result}`));
  }
  return `${out.join("\n").trimEnd()}\n`;
}

class Interpreter {
  readonly #lines: string[] = [];
  readonly #setup = {
    voters: [] as NodeId[],
    learners: [] as NodeId[],
    nonMembers: [] as NodeId[],
  };
  readonly #logs: Record<number, number[]> = {};
  readonly #terms: Record<number, number> = {};
  #cluster: ClusterFixture | null = null;
  #held: Envelope[] = [];
  #cuts: readonly string[] = [];

  run(args: readonly string[]): readonly string[] {
    this.#lines.length = 0;
    const [command = "", ...rest] = args;
    try {
      if (this.#cluster === null) this.#runSetupCommand(command, rest);
      else this.#runCommand(this.#cluster, command, rest);
    } catch (error) {
      this.#lines.push(String(error));
    }
    return [...this.#lines];
  }

  #runSetupCommand(command: string, args: readonly string[]): void {
    if (command === "cluster") {
      let list = this.#setup.voters;
      for (const arg of args) {
        if (arg === "learners") list = this.#setup.learners;
        else if (arg === "non-members") list = this.#setup.nonMembers;
        else list.push(Number(arg));
      }
    } else if (command === "log" || command === "term") {
      const [id = 0, ...terms] = args.map((word) => Number.parseInt(word, 10));
      if (command === "log") this.#logs[id] = terms;
      else this.#terms[id] = terms[0] ?? 0;
    } else if (command === "start") {
      const trace = (line: string): void => void this.#lines.push(line);
      this.#cluster = new ClusterFixture({
        ...this.#setup,
        logs: this.#logs,
        terms: this.#terms,
        trace,
      });
    } else {
      throw new Error(`"${command}" before "start"`);
    }
  }

  #runCommand(cluster: ClusterFixture, command: string, args: readonly string[]): void {
    const id = Number(args[0]);
    switch (command) {
      case "timeout":
        return cluster.timeout(id);
      case "tick":
        return cluster.tickNext(id);
      case "pass":
        return cluster.advance(id);
      case "run":
        cluster.run(id, (envelope) => this.#isCut(envelope));
        this.#lines.splice(
          0,
          Infinity,
          ...this.#lines.filter((line) => !/ heartbeat(Reply)? /.test(line)),
        );
        return;
      case "cut":
        this.#cuts = [...this.#cuts, ...args];
        return;
      case "heal":
        this.#cuts = [];
        return;
      case "deliver":
      case "drop":
      case "duplicate":
      case "hold":
      case "release":
        return this.#runNetworkCommand(cluster, command, args);
      case "status":
        this.#lines.push(...cluster.formatStatus());
        return;
      case "disk":
        cluster.node(id).autoSync = args[1] === "fast";
        return;
      case "write":
        return cluster.finishLogWrite(id);
      case "vote-write":
        return cluster.finishHardStateWrite(id);
      case "trim":
        return cluster.trimOldest(id, Number(args[1]));
      case "crash":
        return cluster.crash(id);
      case "restart":
        return cluster.restart(id);
      default:
        return this.#runClientCommand(cluster, command, id, args.slice(1));
    }
  }

  #runClientCommand(
    cluster: ClusterFixture,
    command: string,
    id: NodeId,
    args: readonly string[],
  ): void {
    const argument = Number(args[0]);
    if (command === "propose") {
      const entries = args[0] === undefined ? 1 : argument;
      const index = cluster.propose(id, entries);
      this.#lines.push(index === null ? "rejected" : `proposed at ${index}`);
    } else if (command === "read") {
      if (!cluster.read(id, argument)) this.#lines.push("rejected");
    } else if (command === "transfer") {
      this.#lines.push(cluster.transfer(id, argument));
    } else if (command === "change") {
      const type = args[0];
      const member = Number(args[1]);
      const problem =
        type === "add" || type === "addLearner"
          ? cluster.changeMembers(id, { type, id: member, incarnation: `i${member}` })
          : cluster.changeMembers(id, {
              type: type as "promote" | "demote" | "remove",
              id: member,
            });
      if (problem !== null) this.#lines.push(problem);
    } else {
      throw new Error(`no command "${command}"`);
    }
  }

  #runNetworkCommand(cluster: ClusterFixture, command: string, args: readonly string[]): void {
    const matches = filterOf(args);
    switch (command) {
      case "deliver":
        if (args.length === 0) return cluster.deliverAll((envelope) => this.#isCut(envelope));
        for (const envelope of takeMessages(cluster, matches, args.includes("one")))
          cluster.deliver(envelope);
        return;
      case "duplicate":
        for (const envelope of cluster.network.filter(matches)) {
          cluster.network.push(envelope);
          this.#lines.push(`duplicated ${formatEnvelope(envelope)}`);
        }
        return;
      case "release":
        cluster.network.push(...this.#held);
        this.#held = [];
        return;
      default: {
        const taken = cluster.drop(matches);
        if (command === "hold") this.#held.push(...taken);
        const verb = command === "hold" ? "held" : "dropped";
        this.#lines.push(...taken.map((envelope) => `${verb} ${formatEnvelope(envelope)}`));
      }
    }
  }

  #isCut(envelope: Envelope): boolean {
    return this.#cuts.some((link) => filterOf([link])(envelope));
  }
}

function takeMessages(
  cluster: ClusterFixture,
  matches: (envelope: Envelope) => boolean,
  onlyFirst: boolean,
): readonly Envelope[] {
  if (!onlyFirst) return cluster.drop(matches);
  const first = cluster.network.find(matches);
  return first === undefined ? [] : cluster.drop((envelope) => envelope === first);
}

/** Builds a message filter from a link such as "1->2" or "*->2", a message type, or both. */
function filterOf(args: readonly string[]): (envelope: Envelope) => boolean {
  const link = args.find((arg) => arg.includes("->"))?.split("->") ?? ["*", "*"];
  const type = args.find((arg) => !arg.includes("->") && arg !== "one");
  const [from = "*", to = "*"] = link;
  return (envelope) =>
    (from === "*" || envelope.from.id === Number(from)) &&
    (to === "*" || envelope.to === Number(to)) &&
    (type === undefined || envelope.message.type === type);
}

function formatEnvelope(envelope: Envelope): string {
  return `${envelope.from.id}->${envelope.to} ${formatMessage(envelope.message)}`;
}
