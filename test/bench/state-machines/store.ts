/** Defines the key-value store that the state machine benchmarks replicate, and its commands. */
import { createHash } from "node:crypto";
import type { StateMachine } from "../../../src/index.ts";

/** The state of the store. */
export interface Store {
  readonly values: Map<string, string>;
  /** The number of commands that have been applied. */
  commands: number;
}

/** The only command, which sets the value of a key. */
export interface Put {
  readonly key: string;
  readonly value: string;
}

/** The result of a command. */
export interface PutResult {
  /** The number of commands that have been applied. */
  readonly index: number;
}

/** The values by which two replicas are compared. */
export interface StoreSummary {
  /** The number of commands that have been applied. */
  readonly commands: number;
  /** A hash of the whole state. */
  readonly digest: string;
}

/** The store. */
export const STORE: StateMachine<Store, Put, PutResult> = {
  initial: () => ({ values: new Map(), commands: 0 }),
  apply(state, { key, value }) {
    state.values.set(key, value);
    return { index: ++state.commands };
  },
};

const KEY_DIGITS = 8;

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

/** Summarizes a state, so that it can be compared with that of another replica. */
export function summarize({ values, commands }: Store): StoreSummary {
  const hash = createHash("sha256");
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
