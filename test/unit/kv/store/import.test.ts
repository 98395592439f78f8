/** Tests the effect of an import on the store. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { MAX_ENTRY_BYTES } from "../../../../src/base/limits.ts";
import { encodeCommand } from "../../../../src/formats/kv/commands.ts";
import {
  EMPTY_IMPORT,
  encodeRecords,
  IMPORT_STEP,
  type ImportRecord,
  type ImportRequest,
} from "../../../../src/formats/kv/import.ts";
import { MAX_REQUEST_BYTES } from "../../../../src/formats/kv/limits.ts";
import { revisionFromClock } from "../../../../src/formats/successor.ts";
import {
  clientOf,
  fileOf,
  importFile,
  manyVersions,
  observe,
  versionOf,
} from "../../../support/etcd/snapshot-files.ts";
import { randomCommand } from "../../../support/etcd/store-commands.ts";
import { StoreFixture, succeeded } from "../../../support/etcd/store-fixture.ts";

const A = versionOf("a", "1", 2);
const BEGIN = { step: IMPORT_STEP.begin, revision: 3, compactRevision: -1 };
const COMMIT = { step: IMPORT_STEP.commit, sequence: 1 };

function chunk(...records: ImportRecord[]): Partial<ImportRequest> {
  return { step: IMPORT_STEP.chunk, data: [...encodeRecords(records)][0]! };
}

/** Applies steps of the import `id`, and returns whether each has succeeded. */
function run(fixture: StoreFixture, id: number, ...steps: Partial<ImportRequest>[]): boolean[] {
  return steps.map(
    (step) =>
      succeeded(fixture.apply({ type: "import", request: { ...EMPTY_IMPORT, ...step, id } }))
        .succeeded,
  );
}

/** Returns a client whose every step is applied twice, with a restart from a snapshot between. */
function unreliableClientOf(fixture: StoreFixture) {
  return clientOf(fixture, (request) => {
    fixture.apply({ type: "import", request });
    fixture.reload();
  });
}

describe("an import", () => {
  it("reproduces any exported store, even with repeated steps and restarts", async () => {
    const commands = fc.array(randomCommand, { maxLength: 40, size: "max" });
    const property = fc.property(commands, fc.boolean(), async (history, isReliable) => {
      const [source, target] = [new StoreFixture(), new StoreFixture()];
      for (const command of history) source.apply(command);
      await importFile(
        fileOf(source.store.contents()),
        (isReliable ? clientOf : unreliableClientOf)(target),
      );
      expect(observe(target.store)).toEqual(observe(source.store));
    });
    await fc.assert(property, { numRuns: 60 });
  });

  it("fits the largest value into one entry, even at the end of a full block", async () => {
    const fixture = new StoreFixture();
    const lengths = [(256 << 10) - 20, MAX_REQUEST_BYTES - 1];
    const versions = lengths.map((length, at) => versionOf(`${at}`, "v".repeat(length), 2 + at));
    let largestBytes = 0;
    const client = clientOf(fixture, (request) => {
      const content = encodeCommand({ type: "import", request });
      largestBytes = Math.max(largestBytes, content.length);
    });
    await importFile(fileOf({ versions }), client);
    expect(fixture.list().map(({ length }) => length - 2)).toEqual(lengths);
    expect(largestBytes).toBeGreaterThan(lengths[0]! + lengths[1]!);
    expect(largestBytes).toBeLessThanOrEqual(MAX_ENTRY_BYTES);
  });

  it("has records whose bytes never change, because they stay in logs", () => {
    const { data } = chunk({ id: 7n, ttl: 5 }, A);
    expect(Buffer.from(data!).toString("hex")).toBe("0000070501016102020101310000");
  });

  it("shows nothing before its commit, and is canceled by a put", () => {
    const fixture = new StoreFixture();
    const before = observe(fixture.store);
    expect(run(fixture, 1, BEGIN, chunk({ id: 7n, ttl: 5 }, A))).toEqual([true, true]);
    expect(observe(fixture.store)).toEqual(before);
    fixture.put("mine", "x");
    expect(run(fixture, 1, COMMIT, BEGIN)).toEqual([false, false]);
    expect(fixture.list()).toEqual(["mine=x"]);
  });

  it("replaces an earlier import, whose further steps have no effect", () => {
    const fixture = new StoreFixture();
    run(fixture, 1, BEGIN, chunk(A));
    run(fixture, 2, BEGIN, chunk(versionOf("b", "2", 3)));
    expect(run(fixture, 1, COMMIT, { step: IMPORT_STEP.cancel })).toEqual([false, false]);
    expect(run(fixture, 2, COMMIT)).toEqual([true]);
    expect(fixture.list()).toEqual(["b=2"]);
  });

  it("frees its chunks if it is aborted", async () => {
    const fixture = new StoreFixture();
    const controller = new AbortController();
    const client = clientOf(
      fixture,
      ({ step }) => void (step === IMPORT_STEP.chunk && controller.abort()),
    );
    await expect(
      importFile(fileOf({ versions: [A] }), client, { signal: controller.signal }),
    ).rejects.toThrow("aborted");
    expect([fixture.list(), [...fixture.store.contents().importBlocks]]).toEqual([[], []]);
  });

  it.each<[string, Partial<ImportRequest>]>([
    ["is missing", { ...chunk(A), sequence: 1 }],
    ["cannot be decoded", { ...chunk(A), data: Uint8Array.of(1, 9) }],
    ["is out of order", chunk(versionOf("b", "", 3), A)],
    ["has a future revision", chunk(versionOf("b", "", 4))],
    ["skips a version", chunk({ ...A, version: 2 })],
    ["exceeds the quota", chunk(...manyVersions(2, 500))],
  ])("is not committed if a chunk %s", (_, step) => {
    const fixture = new StoreFixture({ defaultQuotaBytes: 1_000 });
    expect(run(fixture, 1, BEGIN, step, COMMIT).at(-1)).toBe(false);
    expect([fixture.list(), fixture.store.revision]).toEqual([[], 1]);
  });

  it.each([
    { count: 1, revision: 5 },
    { count: 9, revision: 10 },
  ])(
    "of $count keys reuses no revision of deleted keys, and retains the store's leases",
    async ({ count, revision }) => {
      const fixture = new StoreFixture();
      fixture.apply({ type: "grant", id: 7n, ttl: 5 });
      fixture.put("test");
      fixture.delete("test");
      const expected = { revision, compactRevision: 5 };
      expect(
        await importFile(fileOf({ versions: manyVersions(count, 1) }), clientOf(fixture)),
      ).toEqual(expected);
      expect(observe(fixture.store)).toMatchObject(expected);
      expect(fixture.list({ maxModRevision: 2 })).toEqual(["k0=v"]);
      expect(fixture.store.lease(7n)).not.toBeNull();
    },
  );

  it.each([2e9, 5e13, 2 ** 52])(
    "keeps revision %i, and lets a restore a minute later skip a minute's revisions",
    async (imported) => {
      const fixture = new StoreFixture();
      await importFile(fileOf({ versions: [versionOf("a", "", imported)] }), clientOf(fixture));
      fixture.reload();
      const revision = revisionFromClock(fixture.timeMs + 60_000);
      fixture.apply({ type: "restore", revision });
      // An ordinary import adds nothing to the jump, so a backup from before it jumps as far.
      expect(fixture.store.compactRevision).toBe(Math.max(revision, imported + 60 * 50_000));
      expect(fixture.list({ minModRevision: imported, maxModRevision: imported })).toEqual(["a="]);
    },
  );

  it("has a history that the next writes do not compact, even above the budget", async () => {
    const source = new StoreFixture();
    for (let n = 0; n < 50; n++) source.put("a", `${n}`);
    const fixture = new StoreFixture({ defaultQuotaBytes: 1_000, maxHistoryBytes: 500 });
    await importFile(fileOf(source.store.contents()), clientOf(fixture));
    fixture.put("a");
    fixture.put("a");
    expect(fixture.list({ revision: 2 })).toEqual(["a=0"]);
  });
});
