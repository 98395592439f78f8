/** Defines the key-value store that the state machine benchmarks replicate, and its commands. */
import { createHash } from "node:crypto";
import type { LogIndex, StateMachine, StateMachineReplica } from "../../../src/index.ts";

/** The state of the store. */
export interface Store {
  readonly values: Map<string, string>;
  /** The number of commands that have been applied. */
  commands: number;
  /** A checksum of the indexes of all applied commands, in order. */
  history: number;
}

/** The only command, which sets the value of a key. */
export interface Put {
  readonly key: string;
  readonly value: string;
}

/** The result of a command. */
export interface PutResult {
  readonly index: LogIndex;
}

/** A replica of the store. */
export type StoreReplica = StateMachineReplica<Store, Put, PutResult>;

/** The values by which two replicas are compared. */
export interface StoreSummary {
  /** The number of commands that have been applied. */
  readonly commands: number;
  /** A hash of the whole state. */
  readonly digest: string;
}

/** The store. It has no `snapshot` function of its own, like most programs. */
export const STORE: StateMachine<Store, Put, PutResult> = {
  initial: () => ({ values: new Map(), commands: 0, history: 0 }),
  apply(state, { key, value }, { index }) {
    state.values.set(key, value);
    state.commands++;
    state.history = (Math.imul(state.history, 31) + index) | 0;
    return { index };
  },
};

const KEY_DIGITS = 8;
/** The bytes that a key and its value take in a snapshot, apart from the text of the value. */
export const ITEM_OVERHEAD_BYTES = KEY_DIGITS + 3;

/**
 * Returns a function that creates commands. They overwrite `keys` keys in turn, each time with a
 * new value of `valueBytes` characters, so the size of the state is bounded.
 */
export function createPuts(keys: number, valueBytes: number): () => Put {
  let sequence = 0;
  return () => ({
    key: String(sequence % keys).padStart(KEY_DIGITS, "0"),
    value: String(sequence++).padEnd(valueBytes, "x"),
  });
}

/** Proposes `count` commands, with `outstanding` of them in flight. */
export async function proposeMany(
  replica: StoreReplica,
  nextPut: () => Put,
  count: number,
  outstanding: number,
): Promise<void> {
  let remaining = count;
  const proposeInTurn = async (): Promise<void> => {
    while (remaining-- > 0) await replica.propose(nextPut(), { timeoutMs: 60_000 });
  };
  await Promise.all(Array.from({ length: outstanding }, proposeInTurn));
}

/** Summarizes a state, so that it can be compared with the state in another process. */
export function summarize({ values, commands, history }: Store): StoreSummary {
  const hash = createHash("sha256").update(`${history}\n`);
  for (const [key, value] of values) hash.update(`${key}=${value}\n`);
  return { commands, digest: hash.digest("hex") };
}

/**
 * Compares the states of replicas that have all caught up.
 *
 * @throws Unless all states are equal, and include exactly `acknowledged` commands.
 */
export function checkAgreement(summaries: readonly StoreSummary[], acknowledged: number): void {
  for (const { commands, digest } of summaries) {
    if (commands !== acknowledged)
      throw new Error(`${acknowledged} commands were acknowledged, but ${commands} were applied`);
    if (digest !== summaries[0]?.digest)
      throw new Error(`the states of the replicas differ after ${commands} commands`);
  }
}
