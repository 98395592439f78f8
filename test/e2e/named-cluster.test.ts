/** Tests that the commands which delete entries or keys say from which cluster they delete them. */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

describe("a command that deletes entries or keys", () => {
  it("names the cluster before its prompt, and after its result unless that is JSON", async () => {
    const fixture = await startCluster(1);
    const name = `cluster "${fixture.cluster}"`;
    const expectNamed = async (...args: string[]): Promise<void> => {
      await expectFailure(fixture, args, 2, new RegExp(`${name}[^]*confirmation is required`));
      const text = await fixture.run([...args, "--yes"]);
      expect([text.code, text.stdout]).toEqual([0, expect.not.stringContaining(name)]);
      expect(text.stderr).toContain(`This command ran on ${name}.\n`);
      const json = await fixture.run([...args, "--yes", "--json"]);
      expect([json.code, json.stderr]).toEqual([0, expect.not.stringContaining(name)]);
    };
    const client = await fixture.client();
    const { index } = await client.send(["first", "second"]);
    await expectNamed("trim", "--before", String(index + 1));
    for (let count = 0; count < 3; count++) await client.send("x".repeat(500_000));
    await expectNamed("retention", "1MB");
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    await expectNamed("kv", "delete", "--prefix", "");
    await expectNamed("kv", "clear");
  });
});
