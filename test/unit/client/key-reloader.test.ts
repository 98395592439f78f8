/** Tests when a running client switches to a reloaded key. */

import { describe, expect, it } from "vitest";
import { KeyReloader } from "../../../src/client/key-reloader.ts";
import {
  toClientKey,
  keyTagOf,
  generateKey,
  withPreviousKey,
  type ClusterKey,
} from "../../../src/transport/key.ts";

const OLD_KEY = generateKey("raft", (count) => new Uint8Array(count).fill(1));
const NEW_KEY = generateKey("raft", (count) => new Uint8Array(count).fill(2));
const NEW_KEY_WITH_PREVIOUS = withPreviousKey(NEW_KEY, OLD_KEY);

const beaconOf = (key: ClusterKey) => ({ cluster: key.cluster, keyTag: keyTagOf(key) });

describe("KeyReloader", () => {
  it("switches to a new key from the key file only after a node starts using that key", () => {
    const key = toClientKey(NEW_KEY);
    const reloader = new KeyReloader({ key: toClientKey(OLD_KEY), reloadKey: () => key }, 0);
    expect(reloader.handleBeacon(beaconOf(OLD_KEY), 1_000)).toBeNull();
    expect(reloader.handleBeacon(beaconOf(NEW_KEY), 1_001)).toBe(key);
    expect(reloader.handleBeacon(beaconOf(NEW_KEY), 2_000)).toBeNull();
  });

  it("stops trusting the previous key when the key file no longer contains that key", () => {
    const reloader = new KeyReloader({ key: NEW_KEY_WITH_PREVIOUS, reloadKey: () => NEW_KEY }, 0);
    expect(reloader.handleBeacon(beaconOf(NEW_KEY), 1_000)).toBe(NEW_KEY);
    expect(reloader.handleBeacon(beaconOf(OLD_KEY), 2_000)).toBeNull();
  });

  it("rereads the key file at most five times per second when looking for a missing key", () => {
    let reloads = 0;
    const reloadKey = (): null => {
      reloads++;
      return null;
    };
    const reloader = new KeyReloader({ key: OLD_KEY, reloadKey }, 0);
    for (let nowMs = 1; nowMs <= 1_000; nowMs++)
      expect(reloader.handleBeacon(beaconOf(NEW_KEY), nowMs)).toBeNull();
    expect(reloads).toBe(5);
  });
});
