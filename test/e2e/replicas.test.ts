/** Tests replicas of state machines against real nodes, and the commands that affect them. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

const COUNTER = {
  initial: () => ({ value: 0 }),
  apply: (state: { value: number }, amount: number) => (state.value += amount),
};
const PATIENT = { timeoutMs: 60_000 };

describe("a replica of a state machine", () => {
  it("has commands that raft log shows and raft send can append", async () => {
    const fixture = await startCluster(1);
    const counter = await (await fixture.client(PATIENT)).replicate("counter", COUNTER);
    await counter.propose(5);
    await fixture.mustRun(["send", "counter 100", "counter is not JSON", "hello"]);
    expect(await counter.read(({ value }) => value)).toBe(105);
    expect(await fixture.mustRun(["log"])).toMatch(/^\d+ {2}counter 5 #\S+\n\d+ {2}counter 100\n/);
  });

  it("continues from a saved state after the log was trimmed and every node was killed", async () => {
    const fixture = await startCluster(3);
    const client = await fixture.client(PATIENT);
    const counter = await client.replicate("counter", COUNTER);
    await counter.propose(5);
    const saved = await counter.read((state, position) => structuredClone({ state, position }));
    const { index } = await client.send("counter 20");
    await counter.propose(1);
    await fixture.mustRun(["trim", "--before", String(index), "--yes"]);

    for (const node of fixture.nodes) await node.kill();
    for (const id of fixture.ids) fixture.restart(id);
    expect(await counter.propose(1)).toBe(27);
    const valueFrom = async (options: object) =>
      (await client.replicate("counter", COUNTER, options)).read(({ value }) => value);
    await expect(valueFrom({})).rejects.toMatchObject({
      code: "TRIMMED",
      message: expect.stringContaining(`{ from: ${index} }`),
    });
    expect([await valueFrom({ saved }), await valueFrom({ from: index })]).toEqual([27, 22]);
  });

  it("stops after a restore, which also makes its saved state unusable", async () => {
    const fixture = await startCluster(1);
    const backup = join(fixture.directory, "backup");
    const ahead = await (await fixture.client(PATIENT)).replicate("counter", COUNTER);
    await ahead.propose(5);
    await fixture.mustRun(["backup", backup]);
    await ahead.propose(2);
    const saved = await ahead.read((state, position) => structuredClone({ state, position }));
    await fixture.node(1).kill();
    const proposal = ahead.propose(100).catch((error: unknown) => error);
    await fixture.mustRun(["restore", backup, "--id", "2"]);
    await fixture.up(2).ready();

    const replaced = { code: "CLUSTER_REPLACED" };
    expect(await proposal).toMatchObject({ code: "OUTCOME_UNKNOWN" });
    await expect(ahead.read(() => 0)).rejects.toMatchObject(replaced);
    await expect(ahead.propose(1)).rejects.toMatchObject(replaced);
    const client = await fixture.client(PATIENT);
    await expect(client.replicate("counter", COUNTER, { saved })).rejects.toMatchObject(replaced);
    expect(await (await client.replicate("counter", COUNTER)).propose(1)).toBe(6);
  });
});
