/**
 * Decides when a running client switches to the key that is now in its key file.
 *
 * A client's key file may be updated before those of the nodes. The client therefore gives up its
 * key only when a beacon (a node's discovery announcement) shows that a node uses the reloaded key,
 * and offers both keys until then. Beacons can be forged, but a forged beacon can only make the
 * client use the key in its own key file.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Beacon } from "../network/discovery/beacon.ts";
import { checkKeyChange } from "../network/transport/key-change.ts";
import {
  type ClusterKey,
  hasKeyTag,
  isSameKey,
  withPreviousKey,
} from "../network/transport/key.ts";
import type { ClientOptions } from "./options.ts";

/** The minimum time between two reloads, which bounds the cost of a flood of beacons. */
const MIN_RELOAD_INTERVAL_MS = 200;
/** The time between two reloads while the client is in contact with its cluster. */
const POLL_INTERVAL_MS = 2_000;

/** Tracks the key in use and the key that was reloaded last. */
export class KeyReloader {
  readonly #reload: ClientOptions["reloadKey"];
  /** The key that the nodes accept, as far as the client knows. */
  #confirmed: ClusterKey;
  /** The key that was reloaded last. */
  #latest: ClusterKey;
  #active: ClusterKey;
  #reloadedMs: MonotonicMs;

  constructor({ key, reloadKey }: Pick<ClientOptions, "key" | "reloadKey">, nowMs: MonotonicMs) {
    this.#confirmed = this.#latest = this.#active = key;
    this.#reload = reloadKey;
    this.#reloadedMs = nowMs;
  }

  /** Returns the key to use from now on, or null if the active key stays. */
  handleBeacon(beacon: Pick<Beacon, "cluster" | "keyTag">, nowMs: MonotonicMs): ClusterKey | null {
    if (beacon.cluster !== this.#active.cluster) return null;
    this.#maybeReload(MIN_RELOAD_INTERVAL_MS, nowMs);
    if (hasKeyTag(this.#latest, beacon.keyTag)) this.#confirmed = this.#latest;
    return this.#chooseKey();
  }

  /** Like `handleBeacon`, but for any other datagram. It is cheap enough to call for each. */
  handleDatagram(nowMs: MonotonicMs): ClusterKey | null {
    return this.#maybeReload(POLL_INTERVAL_MS, nowMs) ? this.#chooseKey() : null;
  }

  #maybeReload(intervalMs: number, nowMs: MonotonicMs): boolean {
    if (this.#reload === undefined || nowMs - this.#reloadedMs < intervalMs) return false;
    this.#reloadedMs = nowMs;
    const key = this.#reload();
    if (key?.cluster === this.#active.cluster) this.#latest = key;
    return true;
  }

  #chooseKey(): ClusterKey | null {
    const latest = this.#latest;
    // A step that a node would follow needs no confirmation, because it retains a working key.
    if (checkKeyChange(this.#confirmed, latest) === null) this.#confirmed = latest;
    const confirmed = this.#confirmed;
    const offersBoth =
      latest.previous === null && confirmed.previous === null && !isSameKey(latest, confirmed);
    const key = offersBoth ? withPreviousKey(latest, confirmed) : confirmed;
    return isSameKey(key, this.#active) ? null : (this.#active = key);
  }
}
