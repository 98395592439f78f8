/** Tests replicas of state machines against real nodes, with real keys and data directories. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parseKeyFile } from "../../src/index.ts";
import { createFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";

const STORE = {
  initial: () => new Map<number, string>(),
  apply: (values: Map<number, string>, [key, value]: [number, string]) =>
    values.set(key, value).size,
};
const PATIENT = { timeoutMs: 60_000 };

describe("a replica of a state machine", () => {
  it("can propose commands and write snapshots with a client key, which cannot delete", async () => {
    const fixture = createFixture();
    const keyFile = join(fixture.directory, "raft.key");
    await fixture.mustRun(["key", "new", "--cluster", fixture.cluster, "--key-file", keyFile]);
    const clientKeyFile = (await fixture.mustRun(["key", "client", "--key-file", keyFile])).trim();
    await fixture.bootstrap(1, "--key-file", keyFile);
    const connect = (path: string) => {
      const parsed = parseKeyFile(readFileSync(path, "utf8"));
      if (!parsed.ok) throw new Error(parsed.reason);
      return fixture.client({ ...PATIENT, key: parsed.key });
    };

    const client = await connect(clientKeyFile);
    const replica = await client.replicate("store", STORE);
    await replica.propose([1, "a"]);
    await replica.snapshot();
    await expect(client.deleteStateMachine("store")).rejects.toMatchObject({
      code: "PERMISSION_DENIED",
    });
    expect(await client.stateMachines()).toMatchObject([
      { name: "store", snapshot: { lastIncludedIndex: replica.id + 1 } },
    ]);
    expect(await replica.propose([2, "b"])).toBe(2);

    await (await connect(keyFile)).deleteStateMachine("store");
    await expect(replica.closed).rejects.toMatchObject({ code: "STATE_MACHINE_DELETED" });
  });

  it("starts from a snapshot after the log was trimmed and every node was killed", async () => {
    const fixture = await startCluster(3);
    const client = await fixture.client(PATIENT);
    const replica = await client.replicate("store", STORE);
    // Overwrite 1 MB of state until the log spans several segments, so that the trim deletes files.
    for (let step = 0; step < 100; step++)
      await replica.propose([step % 10, String(step).padEnd(100_000)]);
    await replica.snapshot();
    await replica.propose([10, "after the snapshot"]);
    const [{ snapshot } = { snapshot: null }] = await client.stateMachines();
    await client.trim(snapshot!.lastIncludedIndex + 1);
    await until("the segments are deleted", async () => (await client.retention()).bytes < 8e6);

    for (const node of fixture.nodes) await node.kill();
    for (const id of fixture.ids) fixture.restart(id);
    expect(await replica.propose([11, "after the restart"])).toBe(12);
    const second = await (await fixture.client(PATIENT)).replicate("store", STORE);
    const trimmed = (values: Map<number, string>) =>
      [...values.values()].map((value) => value.trim());
    expect(await second.read(trimmed)).toEqual([
      ...Array.from({ length: 10 }, (_, at) => String(90 + at)),
      "after the snapshot",
      "after the restart",
    ]);
  });
});
