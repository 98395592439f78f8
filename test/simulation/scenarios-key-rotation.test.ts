/** Tests a cluster whose nodes change their keys while they run. */

import { describe, expect, it, onTestFinished, vi } from "vitest";
import { diagnoseKeyRotation } from "../../src/client/status/keys.ts";
import {
  type ClusterKey,
  fingerprintOf,
  generateKey,
  toClientKey,
  withPreviousKey,
} from "../../src/network/transport/key.ts";
import { KeyRotation } from "../../src/node/key-rotation.ts";
import { SelfDescription } from "../../src/node/self-description.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { seededEntropy } from "../support/transport/seeded-entropy.ts";

async function start(seed = 1) {
  const fixture = await ScenarioFixture.bootstrapped({ seed });
  const old = fixture.cluster.key;
  const key = generateKey(old.cluster, seededEntropy(seed));
  const setKey = (next: ClusterKey, ...ids: number[]): void => {
    for (const id of ids) fixture.machine(id).node!.setKey(next);
  };
  const statusWith = async (clientKey: ClusterKey) => {
    const client = await fixture.connectClient(undefined, { key: clientKey });
    const status = await fixture.waitFor("the status", client.status());
    await client.close();
    return { healthy: status.healthy, ...diagnoseKeyRotation(status) };
  };
  /** Kills a node, and starts it with another key. */
  const restart = async (id: number, next: ClusterKey): Promise<void> => {
    const machine = fixture.machine(id);
    machine.powerOff();
    machine.overrides.key = next;
    machine.start();
    await fixture.runUntil("the start", () => (machine.node ?? machine.lastExit) !== null);
  };
  const keyOf = (id: number) => fixture.machine(id).node?.key;
  return { fixture, old, key, both: withPreviousKey(key, old), setKey, statusWith, restart, keyOf };
}

describe("a key rotation", () => {
  it.each([0, 1, 30])(
    "causes no election, warning or failed append (%i election timeouts between the steps)",
    async (pause) => {
      const { fixture, old, key, both, setKey } = await start(pause + 1);
      let file = toClientKey(old);
      const client = await fixture.connectClient(undefined, { key: file, reloadKey: () => file });
      await fixture.send(client, "first");
      const { term } = fixture.replica(1).core;
      const problems: unknown[] = [];
      fixture.onEvent = (event) => void (event.type === "diagnostic" && problems.push(event));
      file = toClientKey(key);
      for (const next of [both, key])
        for (const id of [1, 2, 3]) {
          setKey(next, id);
          await fixture.send(client, `node ${id}`);
          await fixture.runFor(pause);
        }
      await fixture.runFor(100);
      await fixture.send(client, "last");
      expect([fixture.replica(1).core.term, problems]).toEqual([term, []]);
      expect(fixture.entries(fixture.leader()!.id)).toHaveLength(8);
    },
  );

  it("names the clients with the previous key, and ends their sessions with that key", async () => {
    const { fixture, old, key, both, setKey, statusWith } = await start();
    const stale = await fixture.connectClient("10.0.1.66");
    let file = toClientKey(old);
    const updated = await fixture.connectClient(undefined, { key: file, reloadKey: () => file });
    await fixture.send(updated, "with the previous key");
    setKey(both, 1, 2, 3);
    file = toClientKey(key);
    for (let round = 0; round < 3; round++) {
      await fixture.runFor(30);
      for (const client of [stale, updated]) await fixture.send(client, "during the rotation");
    }
    expect(await statusWith(key)).toMatchObject({ clients: ["a client at 10.0.1.66"] });
    setKey(key, 1, 2, 3);
    await expect(fixture.send(stale, "too late")).rejects.toThrow();
    expect(fixture.entries(fixture.leader()!.id)).not.toContain("too late");
  });

  it("shows the next step, and degrades the cluster while a node accepts a dropped key", async () => {
    const { fixture, old, key, both, setKey, statusWith, keyOf } = await start();
    setKey(both, 2);
    expect(await statusWith(old)).toMatchObject({
      healthy: true,
      step: "distribute",
      source: { id: 2 },
    });
    setKey(withPreviousKey(generateKey(old.cluster, seededEntropy(9)), old), 3);
    expect(await statusWith(old)).toMatchObject({ step: "conflict" });
    setKey(both, 1, 3);
    await fixture.runFor(4);
    expect(await statusWith(both)).toMatchObject({ healthy: true, step: "finish" });
    // Node 3 learns nothing from the others for as long as it asks them nothing.
    const query = vi.spyOn(KeyRotation.prototype, "tick").mockReturnValue();
    onTestFinished(() => query.mockRestore());
    await fixture.runFor(1);
    setKey(key, 1, 2);
    await fixture.runFor(4);
    for (const clientKey of [old, both, key])
      expect(await statusWith(clientKey)).toMatchObject({ healthy: false, step: "drop" });
    query.mockRestore();
    await fixture.runUntil("node 3 has followed", () => keyOf(3)?.previous === null);
    expect(await statusWith(key)).toEqual({ healthy: true });
  });

  it("ends on every node as soon as it has ended on one, also on a node that was down", async () => {
    const { fixture, key, both, setKey, restart, keyOf } = await start();
    setKey(both, 1, 2, 3);
    await fixture.runFor(30);
    expect([1, 2, 3].map(keyOf)).toEqual([both, both, both]);
    fixture.machine(3).powerOff();
    setKey(key, 1);
    await fixture.runUntil("node 2 has followed", () => keyOf(2)?.previous === null);
    await restart(3, both);
    await fixture.runUntil("node 3 has followed", () => keyOf(3)?.previous === null);
  });

  it.each(["follows a member", "restarts with the finished key"])(
    "stays finished through a power failure right after a node %s",
    async (cause) => {
      const { fixture, key, both, setKey, restart, keyOf } = await start();
      setKey(both, 1, 2, 3);
      if (cause === "follows a member") {
        setKey(key, 1);
        await fixture.runUntil("node 3 has followed", () => keyOf(3)?.previous === null);
      }
      for (const id of [1, 2]) fixture.machine(id).powerOff();
      if (cause !== "follows a member") await restart(3, key);
      await restart(3, both);
      expect(keyOf(3)).toEqual(key);
    },
  );

  it("goes on if a node has run with a wrong key, which it does not record", async () => {
    const { fixture, old, both, setKey, restart, keyOf } = await start();
    await fixture.runFor(10);
    await restart(3, generateKey(old.cluster, seededEntropy(9)));
    await fixture.runFor(30);
    setKey(both, 1, 2);
    await restart(3, both);
    await fixture.runFor(30);
    expect([1, 2, 3].map(keyOf)).toEqual([both, both, both]);
  });

  it("is not ended by a node that claims the finish, but has only the previous key", async () => {
    const { fixture, both, setKey, keyOf } = await start();
    setKey(both, 1, 2);
    const claim = { current: fingerprintOf(both), previous: null };
    const report = Reflect.get(SelfDescription.prototype, "report");
    const spy = vi.spyOn(SelfDescription.prototype, "report").mockImplementation(function (
      this: SelfDescription,
      ...args
    ) {
      const real = report.apply(this, args);
      return real.id === 3 ? { ...real, keys: { ...real.keys!, ...claim } } : real;
    });
    onTestFinished(() => spy.mockRestore());
    await fixture.runFor(30);
    expect([1, 2].map(keyOf)).toEqual([both, both]);
  });

  it("does not make a non-member report different keys for the nodes that it reaches", async () => {
    const { fixture, key, both, setKey } = await start();
    const wiped = fixture.follower();
    wiped.wipe();
    wiped.start();
    await fixture.runFor(30);
    const next = generateKey(key.cluster, seededEntropy(9));
    for (const step of [both, key, withPreviousKey(next, key)]) {
      setKey(step, 1, 2, 3);
      await fixture.runFor(30);
    }
    setKey(next, wiped.id);
    await fixture.runFor(30);
    expect(JSON.stringify(wiped.node!.report().warnings)).not.toContain("key");
  });

  it("makes a node that was left out report the different keys", async () => {
    const { fixture, key, both, setKey } = await start();
    await fixture.runFor(10);
    setKey(both, 1, 2);
    setKey(key, 1, 2);
    const warnings = () => JSON.stringify(fixture.machine(3).node!.report().warnings);
    await fixture.runUntil("the warning", () => warnings().includes("requires a cluster key"), 200);
  });
});
