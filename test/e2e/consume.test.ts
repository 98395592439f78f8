/** Tests changing the offset of a consumer while `raft consume` is running. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";

/** A command that prints its entry, and then waits until a file named after the entry exists. */
const COMMAND = ["sh", "-c", 'e=$(cat); echo "$e"; until [ -e "$e" ]; do sleep 0.05; done'];

describe.skipIf(process.platform === "win32")("raft consume --from", () => {
  it("moves a running consumer to the given log index after the current entry is processed", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client({ timeoutMs: 30_000 });
    const { index } = await client.send(["a", "b", "c", "d", "e", "f"]);
    const from = (offset: number) => ["consume", "mailer", "--from", String(index + offset)];
    const finish = (entry: string) => writeFileSync(join(fixture.directory, "work", entry), "");
    const consumer = fixture.start([...from(0), "--ttl", "600s", "--", ...COMMAND]);
    await consumer.waitForLine(/^a$/);

    await fixture.mustRun(from(2));
    finish("a");
    await consumer.waitForLine(/^[b-f]$/);
    expect(consumer.stdoutLines).toEqual(["a", "c"]);

    fixture.start([...from(5), "--", ...COMMAND]);
    await until(
      "the offset has changed",
      async () => (await client.lease("mailer"))?.offset === index + 4,
    );
    finish("c");
    await consumer.waitForLine(/^[d-f]$/);
    expect(consumer.stdoutLines).toEqual(["a", "c", "f"]);
  });
});
