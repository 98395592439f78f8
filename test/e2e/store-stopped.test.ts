/** Tests what an operator sees and can do if an entry in the log stops the key-value store. */

import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { encode } from "../../src/base/schema.ts";
import { encodeSnapshot } from "../../src/kv/store/snapshot.ts";
import { encodeCommand } from "../../src/formats/kv/commands.ts";
import { encodeChunk, snapshotPayload } from "../../src/formats/store-log.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { appendRequest, connectProposer, send } from "../support/etcd/raw-appends.ts";
import { StoreFixture } from "../support/etcd/store-fixture.ts";

const POLL = { timeout: 60_000, interval: 300 };

/** Starts a cluster with one key. The fixture's clients have administrative permission. */
async function start(size: number) {
  const fixture = createFixture();
  const { server } = await startEtcdCluster(fixture, size);
  const client = await fixture.client({ timeoutMs: 60_000 });
  await client.kv.put("color", "blue");
  /** Waits until the output of `raft status --check`, as one line, matches. */
  const waitForStatus = async (pattern: RegExp): Promise<string> => {
    let text = "";
    const check = async (): Promise<string> => {
      const { code, stdout } = await fixture.run(["status", "--check"]);
      return (text = `${code} ${stdout.replace(/\s+/g, " ")}`);
    };
    await expect.poll(check, POLL).toMatch(pattern);
    return text;
  };
  return { fixture, server, client, waitForStatus };
}

describe("raft status", () => {
  it("names a command that has stopped the store, and a restore that brings the keys back", async () => {
    const { fixture, client, waitForStatus } = await start(1);
    const replica = connectProposer(client);
    const before = await client.send("before");
    // Both commands enter one record, which a restore cannot split.
    const valid = encodeCommand({ type: "renew", id: 1n });
    await Promise.all([replica.propose(valid), replica.propose(Uint8Array.of(1))]);

    const text = await waitForStatus(/^6 .*has stopped on node 1/);
    expect(text).toContain(`cannot apply the command at index ${before.index + 2}: `);
    expect(text).toMatch(new RegExp(`Restore the cluster with --to ${before.index}\\b`));
    expect(text).not.toMatch(/upgrade|apply\(\)|defrag/);
    await fixture.node(1).waitForLine(/cannot apply the command at index/);

    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    await fixture.mustRun(["wipe", "1", "--yes"]);
    const remedy = new RegExp(
      `apply the command at index ${before.index + 2}: [^]*--to ${before.index}\\b`,
    );
    const verified = await fixture.run(["verify", backup]);
    expect(verified).toMatchObject({ code: 7, stdout: expect.stringMatching(remedy) });
    await expectFailure(fixture, ["restore", backup, "--id", "1"], 8, remedy);
    const get = ["kv", "get", "color", "--offline", backup];
    await expectFailure(fixture, get, 7, /cannot apply the command[^]*--revision/);
    expect(await fixture.mustRun([...get, "--revision", "2"])).toBe("blue\n");
    await fixture.mustRun(["restore", backup, "--id", "1", "--to", String(before.index)]);
    await fixture.up(1).ready();
    expect(await fixture.mustRun(["kv", "get", "color", "--timeout", "60s"])).toBe("blue\n");
    await waitForStatus(/^0 .*healthy/);
  });

  it("names a snapshot that cannot be loaded, and the command that replaces it", async () => {
    const { fixture, server, client, waitForStatus } = await start(3);
    const { index: lastIncludedIndex } = await client.send("included");
    const contents = { ...new StoreFixture().store.contents(), quotaBytes: 2 ** 70 };
    const data = Buffer.concat(Array.from(encodeSnapshot(contents), (part) => Buffer.from(part)));
    const chunk = encodeChunk({ attemptId: 1, counter: 0, content: data });
    const fields = { attemptId: 1, lastIncludedIndex, bytes: data.length, revision: 1 };
    const record = encode(snapshotPayload, fields);
    await send(client, appendRequest("chunk", chunk, "c".repeat(32)), POLL.timeout);
    await send(client, appendRequest("snapshot", record), POLL.timeout);
    const row = await client.storeState();
    const { recordIndex } = row.snapshot!;

    await server(2).kill();
    const text = await waitForStatus(/^6 .*has stopped on node 2/);
    expect(text).toContain(`cannot load the snapshot at index ${recordIndex}: `);
    expect(text).toContain("raft kv defrag");

    await fixture.mustRun(["kv", "defrag"]);
    await waitForStatus(/^0 .*healthy/);
    const range = await server(2).post("kv/range", { key: btoa("color") });
    expect(range).toMatchObject({ kvs: [{ value: btoa("blue") }] });
  });
});

describe("raft kv clear", () => {
  it("empties a stopped store, ends its leases, and never repeats a revision", async () => {
    const { fixture, client, waitForStatus } = await start(3);
    const { id } = await client.kv.grantLease(600_000);
    await connectProposer(client).propose(Uint8Array.of(1));
    await waitForStatus(/^6 .*has stopped on nodes 1, 2 and 3/);
    await expectFailure(fixture, ["kv", "clear"], 2, /permanently delete all keys[^]*--yes/);
    const clear = async (): Promise<number> =>
      JSON.parse(await fixture.mustRun(["kv", "clear", "--yes", "--json"])).revision;

    const first = await clear();
    expect(await client.kv.list()).toEqual({ revision: first, entries: [], count: 0 });
    expect(await client.kv.getLease(id)).toBeNull();
    await waitForStatus(/^0 .*healthy/);
    expect(await client.kv.put("color", "red")).toEqual({ revision: first + 1 });
    expect(await clear()).toBeGreaterThan(first + 2);
    const watch = client.kv.watch("quiet", { from: first + 2 }).next();
    await expect(watch).rejects.toMatchObject({ code: "COMPACTED" });
  });
});
