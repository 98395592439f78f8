/**
 * Decides when a running client switches to the key that is now in its key file.
 *
 * A key file may be updated before the nodes have been restarted with it. The client therefore
 * switches only when a beacon (a node's discovery announcement) shows that a node uses the reloaded
 * key. Beacons can be forged, but a forged beacon can only make the client use the key in its own
 * key file.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Beacon } from "../discovery/beacon.ts";
import { formatKeyFile } from "../transport/key-file.ts";
import { hasKeyTag, type ClusterKey } from "../transport/key.ts";
import type { ClientOptions } from "./options.ts";

/** The minimum time between two reloads, which bounds the cost of a flood of beacons. */
const RELOAD_INTERVAL_MS = 200;

/** Tracks the key in use and the key that was reloaded last. */
export class KeyReloader {
  readonly #reload: ClientOptions["reloadKey"];
  #active: ClusterKey;
  /** A reloaded key that differs from the active one and that no node has announced yet. */
  #pending: ClusterKey | null = null;
  #reloadedMs: MonotonicMs;

  constructor({ key, reloadKey }: Pick<ClientOptions, "key" | "reloadKey">, nowMs: MonotonicMs) {
    this.#active = key;
    this.#reload = reloadKey;
    this.#reloadedMs = nowMs;
  }

  /** Returns the key to use from now on, or null if the active key stays. */
  handleBeacon(beacon: Pick<Beacon, "cluster" | "keyTag">, nowMs: MonotonicMs): ClusterKey | null {
    if (this.#reload === undefined || beacon.cluster !== this.#active.cluster) return null;
    if (nowMs - this.#reloadedMs >= RELOAD_INTERVAL_MS) {
      this.#reloadedMs = nowMs;
      const key = this.#reload();
      const isChanged = key !== null && formatKeyFile(key) !== formatKeyFile(this.#active);
      this.#pending = isChanged && key.cluster === beacon.cluster ? key : null;
    }
    if (this.#pending === null || !hasKeyTag(this.#pending, beacon.keyTag)) return null;
    this.#active = this.#pending;
    this.#pending = null;
    return this.#active;
  }
}
