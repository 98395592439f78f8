/** The properties that the Raft paper promises at all times (Figure 3), held against what the
 *  nodes' cores and logs say after each event. The chain of an entry stands for the whole log up to
 *  there, so one comparison compares two logs. The tests look at the disks as well, and for more
 *  (test/support/simulator/invariants/). Each cluster is held against them by itself. */

import type { BootstrapRecord, LogIndex, NodeId, Term } from "../base/types.ts";
import type { Replica } from "../node/replica/replica.ts";
import type { Core } from "../raft/core.ts";

/** An entry, and with it all that is before it. */
interface Place {
  readonly index: LogIndex;
  readonly checksum: number;
}

/** What of a process was there after its last event. */
interface Sight {
  /** The term in which it leads; 0: it does not. */
  readonly leads: Term;
  readonly last: Place;
  readonly commitIndex: LogIndex;
}

const NOTHING: Place = { index: 0, checksum: 0 };

export class Properties {
  /** Who leads in each term. */
  readonly leaders = new Map<Term, NodeId>();
  readonly #onBroken: (sentence: string) => void;
  readonly #seen = new WeakMap<Core, Sight>();
  /** How logs have ended, by the index and term of their last entry. */
  readonly #ends = new Map<string, number>();
  /** Chains of the committed entries with which a record ends. */
  readonly #committed = new Map<LogIndex, number>();
  /** The last entry that was committed by the end of a term; terms rise. */
  readonly #tips: (Place & { readonly term: Term })[] = [];

  /** `parent`: the log on which that cluster was founded: all of it is committed from the start. */
  constructor(onBroken: (sentence: string) => void, parent: BootstrapRecord["predecessor"] = null) {
    this.#onBroken = onBroken;
    if (parent === null) return;
    this.#committed.set(parent.index, parent.checksum);
    this.#tips.push(parent);
  }

  /** After each event of a node. */
  look(id: NodeId, { core, log }: Replica): void {
    const { term, commitIndex } = core;
    const last = { index: log.lastIndex, checksum: log.lastChecksum };
    const leads = core.role === "leader" ? term : 0;
    const before = this.#seen.get(core) ?? { leads: 0, last: NOTHING, commitIndex: 0 };
    const isSame = before.leads === leads && before.commitIndex === commitIndex;
    if (isSame && before.last.index === last.index && before.last.checksum === last.checksum)
      return;
    this.#seen.set(core, { leads, last, commitIndex });
    if (leads > 0 && leads !== before.leads) this.#elected(id, term, log);
    else if (leads > 0 && !holds(log, before.last))
      this.#onBroken(
        `Leader Append-Only: leader ${id} overwrote or deleted its entry at index ${before.last.index}`,
      );
    // A term that damage hides is a guess.
    if (core.areTermsKnown) this.#compareEnd(core.termAt(last.index), last);
    if (commitIndex > before.commitIndex) this.#commit(id, term, commitIndex, log);
  }

  #elected(id: NodeId, term: Term, log: Replica["log"]): void {
    const other = this.leaders.get(term);
    this.leaders.set(term, id);
    if (other !== undefined)
      this.#onBroken(
        `Election Safety: nodes ${other} and ${id} were both elected leader in term ${term}`,
      );
    const tip = this.#tips.findLast((each) => each.term < term) ?? NOTHING;
    if (!holds(log, tip))
      this.#onBroken(
        `Leader Completeness: leader ${id} lacks the committed entry at index ${tip.index}`,
      );
  }

  #compareEnd(term: Term | undefined, { index, checksum: chain }: Place): void {
    const end = `index ${index} and term ${term}`;
    const known = this.#ends.get(end);
    if (known === undefined) this.#ends.set(end, chain);
    else if (known !== chain)
      this.#onBroken(
        `Log Matching: two logs contain an entry with ${end}, but are not identical up to that entry`,
      );
  }

  #commit(id: NodeId, term: Term, commitIndex: LogIndex, log: Replica["log"]): void {
    const tip = this.#tips.at(-1) ?? { ...NOTHING, term: 0 };
    const index = Math.min(commitIndex, tip.index);
    const chain = this.#committed.get(index);
    if (chain !== undefined && !holds(log, { index, checksum: chain }))
      this.#onBroken(
        `State Machine Safety: node ${id} committed a different entry at index ${index} than was committed before`,
      );
    let last: Place = tip;
    const from = Math.max(tip.index, log.baseIndex) + 1;
    for (let next = from; next <= commitIndex; next = last.index + 1) {
      const record = log.checksumAt(next);
      if (record === undefined) break;
      last = { index: record.lastIndex, checksum: record.checksum };
      this.#committed.set(last.index, last.checksum);
    }
    if (last === tip) return;
    if (tip.term >= term) this.#tips.pop();
    this.#tips.push({ ...last, term: Math.max(term, tip.term) });
  }
}

/** True also while the entry would have to be looked for on the disk. */
function holds(log: Replica["log"], { index, checksum: chain }: Place): boolean {
  if (index > log.lastIndex) return false;
  const here = index === 0 ? undefined : log.checksumAt(index);
  return here === undefined || here.checksum === chain;
}
