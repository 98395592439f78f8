/** Defines the state machine `kv`, whose state is a `Store`. */

import type { LogIndex, SnapshotLoader, StateMachine } from "../../index.ts";
import { decodeCommand } from "../../protocol/kv/commands.ts";
import { SIZE_LIMITS, type SizeLimits } from "../../protocol/kv/limits.ts";
import type { Revision } from "../../protocol/kv/messages.ts";
import { DEFAULT_LAYOUT, type Layout } from "./layout.ts";
import { encodeSnapshot, StoreLoader } from "./snapshot.ts";
import { type AppliedResult, Store, type StoreChange } from "./store.ts";

/** The definition of the state machine. Its commands are the results of `encodeCommand`. */
export interface StoreDefinition extends StateMachine<Store, Uint8Array, AppliedResult> {
  snapshot(store: Store): Generator<Uint8Array>;
  createLoader(): SnapshotLoader<Store>;
}

/** The options of {@link createStoreDefinition}. */
export interface StoreDefinitionOptions {
  /**
   * Called at the end of each command, including those that a starting replica replays. It is not
   * called for the contents of a snapshot. It may read the store. If it throws, the replica stops.
   */
  readonly onApplied?: (change: StoreChange, index: LogIndex, result: AppliedResult) => void;
  /** Called before a command compacts at `revision`. It may finish deferred results. */
  readonly onCompacting?: (revision: Revision) => void;
  /** Smaller limits for a test. All replicas must have the same limits. */
  readonly limits?: SizeLimits;
  /** A smaller layout for a test. */
  readonly layout?: Layout;
}

/** Returns the definition to pass to `RaftClient.replicate`. */
export function createStoreDefinition(options: StoreDefinitionOptions = {}): StoreDefinition {
  const { onApplied, onCompacting, limits = SIZE_LIMITS, layout = DEFAULT_LAYOUT } = options;
  return {
    initial: () => new Store(limits, layout),
    apply(store, command, context) {
      const { result, change } = store.apply(decodeCommand(command), context, onCompacting);
      onApplied?.(change, context.index, result);
      return result;
    },
    snapshot: (store) => encodeSnapshot(store.contents()),
    estimateBytes: (store) => store.totalBytes,
    extraWorkBytes: (store) => store.extraWorkBytes,
    createLoader: () => new StoreLoader(limits, layout),
    isState: (value) => value instanceof Store,
  };
}
