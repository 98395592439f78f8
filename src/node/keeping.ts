/** What is kept of the log. An operator types a rule once; it is a record, so every later leader
 *  obeys it, and newcomers too. What it no longer keeps a leader lets go by another record, which
 *  names the first entry that stays.
 *
 *      keep 30GB ──> rule, committed ──once a second: are there whole segments too many?──┐
 *      keep --from 5000 ──────────────────────────────────────────────────────────────────┴─> trim
 */

import type { KeepRule, LogIndex, MonotonicMs, WallMs } from "../base/types.ts";
import type { Core } from "../raft/types.ts";
import { encodeKeep, encodeTrim } from "../storage/record.ts";
import { type LogStore, RECORD_KIND, type RecordKind } from "../storage/types.ts";
import type { KeepRequest, Response } from "../transport/requests.ts";
import type { MemberParts } from "./member.ts";
import { refused } from "./types.ts";

type Parts = Pick<MemberParts, "core" | "log" | "machines" | "append">;

/** An answer, and the index that has to be committed before it is true. */
export interface Pending {
  readonly index: LogIndex;
  readonly response: Response;
}

/** All of it is for the leader to ask. */
export class Keeping {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** An operator's wish. A copy of an earlier one is answered as that one is. */
  offer(request: KeepRequest): Pending {
    const { core, log, machines } = this.#parts;
    // Until then nobody knows which of the inherited records stay.
    if (!this.#isSettled()) return refusal("busy", UNSETTLED);
    if (request.type === "trim") return this.#letGo(request.firstEntry);
    const { after, rule } = request;
    const wallMs = machines.agreedTimeMs();
    const response = { type: "kept", firstEntry: firstKept(rule, log, core, wallMs) } as const;
    const before = log.summary.keep;
    if (after === null) return { index: 0, response };
    if (isSame(before.rule, rule)) return { index: before.index, response };
    if (before.index !== after)
      return refusal("outdated", `another rule was typed meanwhile, at index ${before.index}`);
    return this.#append(RECORD_KIND.keep, encodeKeep(rule), response);
  }

  /** Lets go of what the rule no longer keeps. Call once a second. */
  look(nowMs: MonotonicMs): void {
    const { core, log, machines } = this.#parts;
    const { index, rule } = log.summary.keep;
    if (!this.#isSettled() || index > core.commitIndex) return;
    this.#letGo(firstKept(rule, log, core, machines.steadyTimeMs(nowMs)));
  }

  /** True while entries should go by their age, and do not, for nobody knows what time it is. */
  get isTimeless(): boolean {
    const { log, machines } = this.#parts;
    return log.summary.keep.rule.ageMs !== null && machines.agreedTimeMs() === null;
  }

  #letGo(firstEntry: LogIndex): Pending {
    const { core, log } = this.#parts;
    if (firstEntry > core.commitIndex) {
      // Lowered instead, it would let go more with each copy.
      const text = `there is no entry ${firstEntry} yet, the last one is ${core.commitIndex}`;
      return refusal("bad request", text);
    }
    const { trim } = log.summary;
    const response = { type: "kept", firstEntry: Math.max(firstEntry, trim.firstEntry) } as const;
    if (firstEntry <= trim.firstEntry) return { index: trim.index, response };
    return this.#append(RECORD_KIND.trim, encodeTrim(firstEntry), response);
  }

  #append(kind: RecordKind, payload: Uint8Array, response: Response): Pending {
    const index = this.#parts.append(kind, payload);
    return index === null ? refusal("busy") : { index, response };
  }

  /** Everything that this leader inherited is committed. */
  #isSettled(): boolean {
    const { core } = this.#parts;
    return core.termAt(core.commitIndex) === core.term;
  }
}

const UNSETTLED = "this leader has not committed an entry of its term yet";

/** The first entry that a rule keeps. Whole segments go, the oldest first: while so many bytes of
 *  records are left without them, or while all in them is too old. What goes is committed, and one
 *  entry that is stays. `wallMs` null: nobody knows how old anything is. */
export function firstKept(
  { bytes, ageMs }: KeepRule,
  {
    closedSegments,
    recordBytes,
    summary,
  }: Pick<LogStore, "closedSegments" | "recordBytes"> & {
    readonly summary: Pick<LogStore["summary"], "trim">;
  },
  { commitIndex }: Pick<Core, "commitIndex">,
  wallMs: WallMs | null,
): LogIndex {
  let { firstEntry } = summary.trim;
  let leftBytes = recordBytes;
  for (const { lastIndex, recordBytes: segmentBytes, newestTimeMs } of closedSegments) {
    leftBytes -= segmentBytes;
    if (lastIndex < firstEntry) continue;
    const isTooMuch = bytes !== null && leftBytes >= bytes;
    const isTooOld = ageMs !== null && wallMs !== null && newestTimeMs + ageMs < wallMs;
    if (lastIndex >= commitIndex || !(isTooMuch || isTooOld)) break;
    firstEntry = lastIndex + 1;
  }
  return firstEntry;
}

function isSame(one: KeepRule, other: KeepRule): boolean {
  return one.bytes === other.bytes && one.ageMs === other.ageMs;
}

/** Nothing to wait for. */
export function refusal(...why: Parameters<typeof refused>): Pending {
  return { index: 0, response: refused(...why) };
}
