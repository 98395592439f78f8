/**
 * Computes what every replica must see, from the commands of a log that is never trimmed. The
 * format of a command is written a second time here, so that a mistake in the client cannot hide
 * itself.
 */

import { partitionPoint } from "../../../src/base/lists.ts";
import type { LogIndex } from "../../../src/base/types.ts";
import type { DurableRecord } from "./record-tree.ts";
import {
  applyWrite,
  digestOf,
  initialRegisters,
  type Registers,
  type Write,
} from "./register-machine.ts";

/** A state machine, and the index of the first entry that is applied to its initial state. */
export interface Lineage {
  readonly name: string;
  readonly from: LogIndex;
}

/** A command in the log. */
interface LoggedCommand {
  readonly name: string;
  readonly index: LogIndex;
  readonly write: Write;
}

/** The states of one `Lineage`, as far as they have been computed. */
interface Replay {
  readonly state: Registers;
  /** The `digestOf` the initial state and of the state after each command, oldest first. */
  readonly digests: { readonly index: LogIndex; readonly digest: string }[];
  /** The number of the log's commands, of all state machines, that have been considered. */
  position: number;
}

const COMMAND = /^(\w+) (\{.*\})(?: #\S+)?$/;

/** The states that result from a log of `register-machine.ts` commands. */
export class StateMachineModel {
  /** The first index that the log has had, or that its trim entries retain. */
  firstRetainedIndex: LogIndex = 1;
  /** The commands by serial number. */
  readonly commands = new Map<number, LoggedCommand>();
  /** The IDs of the sessions that have appended commands or malformed entries. */
  readonly sessions = new Set<string>();
  readonly #report: (violation: string) => void;
  readonly #log: LoggedCommand[] = [];
  readonly #replays = new Map<string, Replay>();
  #tip: DurableRecord | null = null;

  /** @param report - Called for a duplicate command. */
  constructor(report: (violation: string) => void) {
    this.#report = report;
  }

  /** The index of the last entry that the model has processed. */
  get lastIndex(): LogIndex {
    return this.#tip?.header.lastIndex ?? 0;
  }

  /** Processes the records up to `tip`, which must descend from the previous tip. */
  advanceTo(tip: DurableRecord | null): this {
    const records: DurableRecord[] = [];
    for (let at = tip; at !== null && at !== this.#tip; at = at.previous) records.push(at);
    this.#tip = tip;
    for (const record of records.reverse()) this.#handleRecord(record);
    return this;
  }

  /** Returns the `digestOf` the state after the entry at `index`. */
  digestAt({ name, from }: Lineage, index: LogIndex): string {
    const key = `${name} ${from}`;
    const replay = this.#replays.get(key) ?? createReplay();
    this.#replays.set(key, replay);
    const { state, digests } = replay;
    for (const command of this.#log.slice(replay.position))
      if (command.name === name && command.index >= from)
        digests.push({ index: command.index, digest: applyWrite(state, command.write) });
    replay.position = this.#log.length;
    return digests[partitionPoint(digests, (each) => each.index <= index) - 1]!.digest;
  }

  #handleRecord({ header, namedEntries, firstEntry, cleaning, previous }: DurableRecord): void {
    // Some plans start the log at a high index, as if the entries before it had been trimmed.
    if (previous === null) this.firstRetainedIndex = header.firstIndex;
    if (firstEntry !== null && cleaning === null)
      this.firstRetainedIndex = Math.max(this.firstRetainedIndex, firstEntry);
    for (const { index, text } of namedEntries) {
      this.sessions.add(header.clientId);
      const [, name, json] = COMMAND.exec(text) ?? [];
      if (name === undefined || json === undefined) continue;
      const command = { name, index, write: JSON.parse(json) as Write };
      const { serial } = command.write;
      if (this.commands.has(serial))
        this.#report(`command ${serial} is in the log a second time, at index ${index}`);
      this.commands.set(serial, command);
      this.#log.push(command);
    }
  }
}

function createReplay(): Replay {
  const state = initialRegisters();
  return { state, digests: [{ index: 0, digest: digestOf(state) }], position: 0 };
}
