/** Tests how the commands that read and trim the log treat the records of the store. */
import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { expectFailure, parseLog } from "../support/e2e/assertions.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";
import { startGateway } from "../support/e2e/http-fixture.ts";

/** A value that makes a snapshot larger than one chunk. */
const LARGE_VALUE = "x".repeat(300_000);

/** Starts a cluster of one node, and returns it with a client. */
async function setUp() {
  const fixture = await startCluster(1);
  return { fixture, client: await fixture.client({ timeoutMs: 30_000 }) };
}

/** Writes one key, and a snapshot of two chunks. */
async function putWithSnapshot({ kv }: RaftClient): Promise<void> {
  await kv.put("note", LARGE_VALUE);
  await kv.defragment();
}

describe("trimming a log with a store", () => {
  it("announces no deletion that the store prevents, and names the store", async () => {
    const { fixture, client } = await setUp();
    await client.kv.put("color", "blue");
    const { index } = await client.send("x".repeat(1_000_000));
    await client.send("x".repeat(1_000_000));
    const trim = ["trim", "--before", `${index + 1}`];
    const refusal = await expectFailure(fixture, trim, 8, /store needs the entries/);
    expect(refusal).toMatch(/^error: [^]*newer snapshot[^]*kv defrag/);
    // The policy deletes nothing now, but must be confirmed because it will do so later.
    const unconfirmed = await fixture.run(["retention", "1MB"]);
    expect(unconfirmed.stderr).toMatch(
      /^note: the log cannot be trimmed to the new limits yet\n.*store[^]*as soon as it has a newer snapshot.*\n.*state machine[^]*confirmation is required/,
    );
    expect(unconfirmed.stderr).not.toContain("all log entries before");
  });
});

describe("the records of the store", () => {
  it("are hidden from raft log, --if-last, entry() and HTTP", async () => {
    const { fixture, client } = await setUp();
    const first = await client.send("first");
    const { api: gateway } = await startGateway(fixture);
    const follower = fixture.start(["log", "--follow", "--raw"]);
    const longPoll = gateway.fetch(`/log?from=${first.index + 1}&wait=30s`);
    await putWithSnapshot(client);
    expect(await fixture.mustRun(["log", "--tail", "1", "--raw"])).toBe("first\n");
    await fixture.mustRun(["send", "--if-last", String(first.index), "second"]);

    const texts = (json: string) => parseLog(json).map(({ entry }) => entry);
    expect(texts(await fixture.mustRun(["log", "--json"]))).toEqual(["first", "second"]);
    expect(texts(await (await gateway.fetch("/log")).text())).toEqual(["first", "second"]);
    expect(texts(await (await longPoll).text())).toEqual(["second"]);
    await follower.waitForLine(/^second$/);
    expect(follower.stdoutLines).toEqual(["first", "second"]);
    for await (const { index, kind } of client.log({ all: true })) {
      if (kind === "entry") continue;
      expect(await client.entry(index)).toBeNull();
      expect(await gateway.status(`/log/${index}`)).toBe(404);
    }
  });

  it("do not hide an entry from a reader that skips them", async () => {
    const { fixture, client } = await setUp();
    // Each run of commands takes several pages.
    const putLargeValues = () =>
      Promise.all(Array.from({ length: 8 }, () => client.kv.put("note", LARGE_VALUE)));
    await putLargeValues();
    expect(await fixture.mustRun(["retention"])).toMatch(/MB on each node.* only internal entries/);
    const { index } = await client.send("between");
    await putLargeValues();
    expect((await client.status()).reports).toMatchObject([{ lastClientIndex: index }]);
    for (const flags of [[], ["--tail", "10"]])
      expect(await fixture.mustRun(["log", ...flags])).toBe(`${index}  between\n`);
  });

  it("are summarized by raft log --all, also offline", async () => {
    const { fixture, client } = await setUp();
    await client.kv.put("color", "blue");
    await putWithSnapshot(client);
    await fixture.mustRun(["backup", "copy"]);
    for (const flags of [[], ["--stale"], ["--offline", "copy"]]) {
      const text = await fixture.mustRun(["log", "--all", ...flags]);
      expect(text).toMatch(/^\d+ {2}\(put color = blue\)$/m);
      expect(text).toContain(`(put note = ${"x".repeat(200)}…)`);
      expect(text).toMatch(/snapshot chunk 2, \d+ bytes[^]*snapshot up to index \d+, \d+ bytes/);
    }
    const json = await fixture.mustRun(["log", "--all", "--json"]);
    expect(json.length).toBeLessThan(3_000);
    expect(json).toMatch(/"kind":"command","command":"put color = blue"/);
  });

  it("cannot be forged by sending the same bytes as an entry", async () => {
    const { fixture, client } = await setUp();
    await client.kv.put("color", "blue");
    await client.kv.defragment();
    const records = await Array.fromAsync(client.log({ from: 2, all: true }));
    await client.send(records.map(({ bytes }) => bytes));
    expect(parseLog(await fixture.mustRun(["log", "--json"]))).toHaveLength(records.length);
    expect(await client.kv.get("color")).toMatchObject({ version: 1 });
  });
});
