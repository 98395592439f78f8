/**
 * Holds the labels of the newest committed entries. A node labels only the last entries in its
 * cache, which is empty after a restart, so the other labels come from reading a node's log.
 */

import type { Clock } from "../base/os/clock.ts";
import type { LogIndex, MonotonicMs } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { ignoreRaftError, isRaftError } from "../client/errors.ts";
import { labelOfEntry } from "../formats/command-text/label.ts";
import {
  type EntryLabel,
  MAX_CHARACTER_BYTES,
  mayBeCut,
  type NodeState,
  type TraceReport,
} from "../formats/trace/events.ts";
import { termAt } from "../teaching/trace/node-state.ts";
import { MAX_ENTRY_LENGTH, NO_ENTRY_KIND, type ReadLabel } from "./portable/api.ts";

/** The number of indexes that get a label, counted back from the commit index. */
export const WINDOW_ENTRIES = 128;
/** The total size of the entries after which the older ones stay without a label. */
export const READ_BUDGET_BYTES = 4 << 20;
/** The number of entries in the first read. The budget suffices for that many of any size. */
const FIRST_READ_ENTRIES = 2;
/** The factor by which each further read covers more entries. */
const READ_GROWTH_FACTOR = 4;
const READ_TIMEOUT_MS = 2_000;
/** The pause after a failed read. It doubles with each further failure, up to the maximum. */
const MIN_BACKOFF_MS = 1_000;
const MAX_BACKOFF_MS = 30_000;

/** The part of a member's trace report that describes its log. */
export interface LogReport extends Pick<TraceReport, "node" | "tail"> {
  readonly state: NodeState;
}

/** The labels of one response of a node, and the total size of their entries. */
interface LabelPage {
  readonly labels: readonly EntryLabel[];
  readonly sizeBytes: number;
  /** The payload of the first entry, if there is one. It is valid until the next page. */
  readonly firstPayload: Uint8Array | undefined;
}

/** Collects the labels of committed entries. Those never change, so each is needed only once. */
export class LogLabels {
  readonly #client: Pick<RaftClient, "pages">;
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** The labels by index. Null for an entry that was beyond the budget. */
  readonly #labels = new Map<LogIndex, EntryLabel | null>();
  #previousReport: LogReport | null = null;
  #firstIndex: LogIndex = 1;
  /** The size of the entries that have been read since the labels were last complete. */
  #readBytes = 0;
  #backoffMs = MIN_BACKOFF_MS;
  #retryAtMs: MonotonicMs = -Infinity;

  constructor(client: Pick<RaftClient, "pages">, clock: Pick<Clock, "monotonicMs">) {
    this.#client = client;
    this.#clock = clock;
  }

  /** The labels that are known so far, in no particular order. */
  get labels(): EntryLabel[] {
    return [...this.#labels.values()].filter((label) => label !== null);
  }

  /** The first index that no read has found to be trimmed. */
  get firstIndex(): LogIndex {
    return this.#firstIndex;
  }

  /**
   * Stores the labels in a node's report, and reads the missing ones from that node. The read is
   * stale, so it needs no leader. It is sent only if the commit index has not changed since the
   * previous report, because it must not add to the load of a busy cluster.
   *
   * @param isBusy - True if any node has recently been too busy to record all of its events.
   */
  async handleReport(report: LogReport, isBusy: boolean): Promise<void> {
    const { commitIndex } = report.state;
    const previous = this.#previousReport;
    // If the next report is late, the node may be overloaded rather than idle.
    if (report === previous) return;
    this.#previousReport = report;
    for (const label of report.tail)
      if (label.index <= commitIndex) this.#labels.set(label.index, label);
    for (const index of this.#labels.keys())
      if (index < this.#windowStart(commitIndex)) this.#labels.delete(index);

    const isIdle = !isBusy && commitIndex === previous?.state.commitIndex;
    if (!isIdle || this.#clock.monotonicMs() < this.#retryAtMs) return;
    if (await this.#readMissing(report).catch(ignoreRaftError)) {
      this.#readBytes = 0;
      this.#backoffMs = MIN_BACKOFF_MS;
    } else {
      this.#retryAtMs = this.#clock.monotonicMs() + this.#backoffMs;
      this.#backoffMs = Math.min(2 * this.#backoffMs, MAX_BACKOFF_MS);
    }
  }

  /**
   * Reads the labels of a range that a user wants to see, and stores none of them. Stops after
   * `READ_BUDGET_BYTES`, and at the node's commit index.
   *
   * @throws {RaftError} If the node does not respond.
   */
  async readRange(report: LogReport, from: LogIndex, to: LogIndex): Promise<ReadLabel[]> {
    const labels: ReadLabel[] = [];
    let readBytes = 0;
    for await (const page of this.#readPages(
      report,
      from,
      Math.min(to, report.state.commitIndex),
    )) {
      const [first] = page.labels;
      if (from === to && first !== undefined && mayBeCut(first))
        return [{ ...first, fullText: decodeUnlessLarge(page.firstPayload!) }];
      labels.push(...page.labels);
      readBytes += page.sizeBytes;
      if (readBytes >= READ_BUDGET_BYTES) break;
    }
    return labels;
  }

  #windowStart(commitIndex: LogIndex): LogIndex {
    return Math.max(commitIndex - WINDOW_ENTRIES + 1, this.#firstIndex);
  }

  /**
   * Reads backward in growing ranges, so that the budget goes to the newest entries. Returns false
   * if the node has not returned an entry, for example because it has restarted since its report.
   */
  async #readMissing(report: LogReport): Promise<boolean> {
    const { commitIndex } = report.state;
    let count = FIRST_READ_ENTRIES;
    for (let to = commitIndex; to >= this.#windowStart(commitIndex); to--) {
      if (!this.#labels.has(to) && this.#hasBudget) {
        const bytesBefore = this.#readBytes;
        await this.#read(report, Math.max(this.#windowStart(commitIndex), to - count + 1), to);
        // A range is read forward, so its newest entries would be the ones beyond the budget.
        const entryBytes = Math.max((this.#readBytes - bytesBefore) / count, 1);
        const affordable = Math.ceil((READ_BUDGET_BYTES - this.#readBytes) / entryBytes);
        count = Math.min(count * READ_GROWTH_FACTOR, affordable);
      }
      if (this.#labels.has(to) || to < this.#firstIndex) continue;
      if (this.#hasBudget) return false;
      this.#labels.set(to, null);
    }
    return true;
  }

  get #hasBudget(): boolean {
    return this.#readBytes < READ_BUDGET_BYTES;
  }

  /** Labels the untrimmed indexes between `from` and `to` inclusive, as far as the budget lasts. */
  async #read(report: LogReport, from: LogIndex, to: LogIndex): Promise<void> {
    for await (const { labels, sizeBytes } of this.#readPages(report, from, to)) {
      for (const label of labels) this.#labels.set(label.index, label);
      this.#readBytes += sizeBytes;
      if (!this.#hasBudget) return;
    }
  }

  /** Yields a label for each untrimmed index between `from` and `to` inclusive, page by page. */
  async *#readPages(report: LogReport, from: LogIndex, to: LogIndex): AsyncGenerator<LabelPage> {
    if (from > to) return;
    const options = { node: report.node, all: true, stale: true, timeoutMs: READ_TIMEOUT_MS };
    let next = from;
    try {
      for await (const page of this.#client.pages({ ...options, from, to })) {
        const entries = new Map(page.entries().map((entry) => [entry.index, entry]));
        const labels: EntryLabel[] = [];
        let sizeBytes = 0;
        for (; next <= to && next < page.next; next++) {
          const entry = entries.get(next);
          sizeBytes += entry?.bytes.length ?? 0;
          labels.push(
            entry === undefined
              ? {
                  index: next,
                  term: termAt(report.state, next) ?? 0,
                  kind: NO_ENTRY_KIND,
                  text: "",
                }
              : labelOfEntry(next, entry.term, entry.kind, entry.bytes),
          );
        }
        yield { labels, sizeBytes, firstPayload: entries.get(from)?.bytes };
      }
    } catch (error) {
      if (!isRaftError(error, "TRIMMED") || error.details.firstIndex <= from) throw error;
      this.#firstIndex = Math.max(this.#firstIndex, error.details.firstIndex);
      yield* this.#readPages(report, this.#firstIndex, to);
    }
  }
}

function decodeUnlessLarge(payload: Uint8Array): string | null {
  const isLarge = payload.length > MAX_ENTRY_LENGTH * MAX_CHARACTER_BYTES;
  return isLarge ? null : new TextDecoder().decode(payload);
}
