/** Tests when a running client switches to a reloaded key. */

import { describe, expect, it } from "vitest";
import { KeyReloader } from "../../../src/client/key-reloader.ts";
import {
  toClientKey,
  keyTagOf,
  generateKey,
  withPreviousKey,
  type ClusterKey,
} from "../../../src/network/transport/key.ts";

const OLD_KEY = generateKey("raft", (count) => new Uint8Array(count).fill(1));
const NEW_KEY = generateKey("raft", (count) => new Uint8Array(count).fill(2));
const NEW_KEY_WITH_PREVIOUS = withPreviousKey(NEW_KEY, OLD_KEY);

const beaconOf = (key: ClusterKey) => ({ cluster: key.cluster, keyTag: keyTagOf(key) });

describe("KeyReloader", () => {
  it("offers the old and the new key until a node uses only the new one", () => {
    const [old, key] = [toClientKey(OLD_KEY), toClientKey(NEW_KEY)];
    const reloader = new KeyReloader({ key: old, reloadKey: () => key }, 0);
    expect(reloader.handleBeacon(beaconOf(OLD_KEY), 1_000)).toEqual(withPreviousKey(key, old));
    expect(reloader.handleBeacon(beaconOf(NEW_KEY), 1_001)).toBe(key);
    expect(reloader.handleBeacon(beaconOf(NEW_KEY), 2_000)).toBeNull();
  });

  it("follows a rotation without beacons, and does not go back", () => {
    let key = NEW_KEY_WITH_PREVIOUS;
    const reloader = new KeyReloader({ key: OLD_KEY, reloadKey: () => key }, 0);
    expect(reloader.handleDatagram(1_999)).toBeNull();
    expect(reloader.handleDatagram(2_000)).toBe(key);
    key = OLD_KEY;
    expect(reloader.handleDatagram(4_000)).toBeNull();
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
