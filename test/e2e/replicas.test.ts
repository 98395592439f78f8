/** Tests replicas of state machines against real nodes, and the commands that affect them. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

const COUNTER = {
  initial: () => ({ value: 0 }),
  apply: (state: { value: number }, amount: number) => (state.value += amount),
};
const SAVING_COUNTER = {
  ...COUNTER,
  snapshot: (state: { value: number }) => JSON.stringify(state),
  restore: (snapshot: string) => JSON.parse(snapshot) as { value: number },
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

  it("continues from a snapshot after the log was trimmed and every node was killed", async () => {
    const fixture = await startCluster(3);
    const client = await fixture.client(PATIENT);
    const counter = await client.replicate("counter", SAVING_COUNTER);
    await counter.propose(5);
    const from = (await counter.saveSnapshot()) + 1;
    await client.send("counter 20");
    await counter.propose(1);
    await fixture.mustRun(["kv", "defrag"]);
    await fixture.mustRun(["trim", "--before", String(from), "--yes"]);

    for (const node of fixture.nodes) await node.kill();
    for (const id of fixture.ids) fixture.restart(id);
    expect(await counter.propose(1)).toBe(27);
    const valueOf = async (definition: typeof COUNTER, options = {}) =>
      (await client.replicate("counter", definition, options)).read(({ value }) => value);
    await expect(valueOf(COUNTER)).rejects.toMatchObject({
      code: "TRIMMED",
      message: expect.stringContaining(`{ from: ${from} }`),
    });
    expect([await valueOf(SAVING_COUNTER), await valueOf(COUNTER, { from })]).toEqual([27, 22]);
  });

  it("keeps a trim from passing its snapshot, until the suggested command gives it up", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client(PATIENT);
    const counter = await client.replicate("counter", SAVING_COUNTER);
    await counter.propose(5);
    counter.close();
    const trim = ["trim", "--before", String((await client.send("last")).index), "--yes"];
    await fixture.mustRun(["kv", "defrag"]);
    const { code, stderr } = await fixture.run(trim);
    expect([code, stderr]).toEqual([8, expect.stringMatching(/state\smachine\s"counter"/)]);
    await fixture.mustRun(/kv delete .*/.exec(stderr)![0].split(" "));
    await fixture.mustRun(trim);
  });

  it("stops after a restore, and a new one starts from the snapshot in the backup", async () => {
    const fixture = await startCluster(1);
    const backup = join(fixture.directory, "backup");
    const ahead = await (await fixture.client(PATIENT)).replicate("counter", SAVING_COUNTER);
    await ahead.propose(5);
    const index = await ahead.saveSnapshot();
    await fixture.mustRun(["kv", "defrag"]);
    await fixture.mustRun(["trim", "--before", String(index + 1), "--yes"]);
    await fixture.mustRun(["backup", backup]);
    await ahead.propose(2);
    await ahead.saveSnapshot();
    await fixture.node(1).kill();
    const proposal = ahead.propose(100).catch((error: unknown) => error);
    await fixture.mustRun(["restore", backup, "--id", "2"]);
    await fixture.up(2).ready();

    const replaced = { code: "CLUSTER_REPLACED" };
    expect(await proposal).toMatchObject({ code: "OUTCOME_UNKNOWN" });
    await expect(ahead.read(() => 0)).rejects.toMatchObject(replaced);
    await expect(ahead.propose(1)).rejects.toMatchObject(replaced);
    const client = await fixture.client(PATIENT);
    await expect(client.replicate("counter", COUNTER)).rejects.toMatchObject({ code: "TRIMMED" });
    expect(await (await client.replicate("counter", SAVING_COUNTER)).propose(1)).toBe(6);
  });
});
