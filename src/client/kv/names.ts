/** Finds the names of the state machines to which log entries belong. An entry has only the ID. */

import type { LogIndex } from "../../base/types.ts";
import {
  MAX_STATE_MACHINES,
  readPrefix,
  type StateMachineRow,
} from "../../protocol/state-machines.ts";
import type { LogEntry, LogPage } from "../types.ts";

/** The most IDs that are looked up, because each malformed command may have another one. */
const MAX_LOOKUPS = 4 * MAX_STATE_MACHINES;

/** A running cluster, a backup or a stopped node. If a call fails, the name stays unknown. */
export interface NameSource {
  /** Reads the entry at `index`, even if it is internal. */
  readonly readEntry: (index: LogIndex) => AsyncIterable<LogPage>;
  /** Returns the state machines that have not been deleted. */
  readonly readTable: () => Promise<readonly StateMachineRow[]>;
}

/**
 * The names that one reader of the log needs. A name comes from the create record, or from the
 * table if that record was trimmed. It is unknown if the state machine has also been deleted.
 */
export class StateMachineNames {
  readonly #source: NameSource;
  readonly #names = new Map<LogIndex | null, string | null>();
  #table: readonly StateMachineRow[] | null = null;
  #lookups = 0;

  constructor(source: NameSource) {
    this.#source = source;
  }

  /** Finds the names that {@link nameOf} needs for `entries`. Never rejects. */
  async load(entries: readonly LogEntry[]): Promise<void> {
    for (const entry of entries) {
      const id = stateMachineIdOf(entry);
      if (id === null || this.#names.has(id)) continue;
      const change = entry.stateMachineChange;
      if (change?.type === "create") this.#names.set(id, change.name);
      else if (this.#lookups++ < MAX_LOOKUPS) this.#names.set(id, await this.#lookUp(id));
    }
  }

  /** Returns the name of the entry's state machine, or null if it has none or it is unknown. */
  nameOf(entry: LogEntry): string | null {
    return this.#names.get(stateMachineIdOf(entry)) ?? null;
  }

  async #lookUp(id: LogIndex): Promise<string | null> {
    try {
      for await (const page of this.#source.readEntry(id)) {
        const change = page.entries()[0]?.stateMachineChange;
        if (change?.type === "create") return change.name;
      }
    } catch {
      // The record is trimmed or unreadable.
    }
    this.#table ??= await this.#source.readTable().catch(() => []);
    return this.#table.find((row) => row.id === id)?.name ?? null;
  }
}

function stateMachineIdOf({ kind, index, bytes, stateMachineChange }: LogEntry): LogIndex | null {
  if (kind === "command" || kind === "chunk") return readPrefix(bytes, 0, bytes.length)?.id ?? null;
  return stateMachineChange?.type === "create" ? index : (stateMachineChange?.id ?? null);
}
