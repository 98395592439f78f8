/** Derives all changes of the key-value store from the committed log of a simulated run. */

import type { KeyValue } from "../../../src/formats/kv/messages.ts";
import type { SizeLimits } from "../../../src/formats/kv/limits.ts";
import { decodeCommand } from "../../../src/formats/kv/commands.ts";
import { DEFAULT_LAYOUT } from "../../../src/kv/store/layout.ts";
import { Store } from "../../../src/kv/store/store.ts";
import { RECORD_KIND } from "../../../src/formats/record.ts";
import type { KeyVersion } from "../../chaos/kv-history.ts";
import type { DurableRecord } from "./record-tree.ts";

/**
 * A store that applies the log from its first record and never loads a snapshot. It need not be
 * trusted, because `checkKvHistory` checks each of its changes against an independent model.
 */
export class StoreLog {
  readonly store: Store;
  /** All changes in order, including those that the store has compacted. */
  readonly changes: KeyVersion[] = [];
  /** The IDs of the sessions that have appended commands, chunks or snapshot records. */
  readonly sessions = new Set<string>();
  hasSnapshot = false;
  #tip: DurableRecord | null = null;

  constructor(limits: SizeLimits) {
    this.store = new Store(limits, DEFAULT_LAYOUT);
  }

  /** Processes the records up to `tip`, which must descend from the previous tip. */
  advanceTo(tip: DurableRecord | null): this {
    const records: DurableRecord[] = [];
    for (let at = tip; at !== null && at !== this.#tip; at = at.previous) records.push(at);
    this.#tip = tip;
    for (const { header, storePayloads } of records.reverse()) {
      const { kind, clientId, timeMs } = header;
      if (storePayloads.length > 0 || kind === RECORD_KIND.snapshot) this.sessions.add(clientId);
      this.hasSnapshot ||= kind === RECORD_KIND.snapshot;
      if (kind !== RECORD_KIND.command) continue;
      for (const { bytes, index } of storePayloads) {
        const command = decodeCommand(bytes);
        const { events } = this.store.apply(command, { index, timeMs }).change;
        this.changes.push(...[...events].map(({ kv }) => toVersion(kv)));
      }
    }
    return this;
  }
}

/** Converts a version of a key to the form that histories use. */
export function toVersion(kv: KeyValue): KeyVersion {
  const { createRevision, modRevision, version } = kv;
  const key = String.fromCharCode(...kv.key);
  return { key, value: String.fromCharCode(...kv.value), createRevision, modRevision, version };
}
