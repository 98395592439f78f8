/**
 * Size limits, names that are easy to confuse and the start of a trimmed log, on a real cluster.
 */
import { describe, expect, it } from "vitest";
import {
  MAX_ENTRIES_PER_RECORD,
  MAX_ENTRY_BYTES,
  MAX_PAYLOADS_BYTES,
} from "../../src/base/limits.ts";
import { encodePayloads } from "../../src/formats/record.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { SIMILAR_NAMES } from "../support/similar-names.ts";

const timeoutMs = 30_000;

describe("a real cluster at its limits", () => {
  it("replicates appends that are exactly at each size limit, and rejects larger ones", async () => {
    const fixture = await startCluster(2);
    const client = await fixture.client({ timeoutMs });
    const largest = new Uint8Array(MAX_ENTRY_BYTES).fill(7);
    const empty = new Uint8Array(0);
    // The second entry has a three-byte header and fills the request.
    const restBytes = MAX_PAYLOADS_BYTES - encodePayloads([largest]).length - 3;
    const largestBatch = [largest, new Uint8Array(restBytes)];
    expect(encodePayloads(largestBatch)).toHaveLength(MAX_PAYLOADS_BYTES);
    const longestBatch = Array.from({ length: MAX_ENTRIES_PER_RECORD }, () => empty);

    const tooLarge = [
      [new Uint8Array(MAX_ENTRY_BYTES + 1)],
      [largest, new Uint8Array(restBytes + 1)],
      [...longestBatch, empty],
    ];
    for (const entries of tooLarge)
      await expect(client.send(entries)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    const accepted = [[largest], largestBatch, longestBatch];
    for (const entries of accepted) await client.send(entries);
    for (const node of fixture.ids) {
      const lengths = await Array.fromAsync(client.log({ node }), ({ bytes }) => bytes.length);
      expect(lengths).toEqual(accepted.flat().map(({ length }) => length));
    }
  });

  it("treats lock names and request IDs that look alike as distinct, even after a restart", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client({ timeoutMs });
    for (const name of SIMILAR_NAMES) {
      await new Promise((onAcquired) => {
        const work = () => new Promise(() => onAcquired(null));
        void client.withLock(name, work, { ttlMs: 600_000 });
      });
      expect(await client.send("same", { requestId: name })).toMatchObject({ duplicate: false });
    }
    const tooLong = client.withLock(`${SIMILAR_NAMES.at(-1)}x`, () => {});
    await expect(tooLong).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });

    await fixture.node(1).kill();
    await fixture.restart(1).ready();
    const names = (await client.locks()).map(({ name }) => name);
    expect(names.toSorted()).toEqual(SIMILAR_NAMES.toSorted());
    for (const requestId of SIMILAR_NAMES)
      expect(await client.send("same", { requestId })).toMatchObject({ duplicate: true });
  });

  it("fails reads that start before the oldest entry of a trimmed log", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client({ timeoutMs });
    await client.send("trimmed");
    const { index } = await client.send("kept");
    await client.trim(index);
    await until("the log is trimmed", async () => (await client.retention()).firstIndex === index);

    await expect(client.follow().next()).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: index },
    });
    expect((await client.follow({ from: "oldest" }).next()).value).toMatchObject({ index });
    expect(await fixture.mustRun(["log", "--raw"])).toBe("kept\n");
    await expectFailure(fixture, ["log", "--follow", "--from", "1"], 8, `--from ${index}`);
  });
});
