/** Tests the requests of the Keys view, and the page's use of them, on a simulated cluster. */

import { describe, expect, it, vi } from "vitest";
import { parseKeysRequest, serveKeys } from "../../src/web/keys.ts";
import {
  describeConflict,
  preconditionOf,
  type Reading,
  readViewport,
  type SendKeysRequest,
  type Viewport,
} from "../../src/web/page/keys/reading.ts";
import { type KeysRequest, MAX_VALUE_BYTES } from "../../src/web/portable/keys-api.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";

const ALL: Viewport = { token: "", generation: 0, prefix: "", from: "", selected: "" };
const KEY_A = { selected: btoa("a") };
const CONFLICT = { outcome: "done", result: "conflict" };

const numbered = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, at) => prefix + String(at).padStart(3, "0"));

async function start({ hasStore = true } = {}) {
  const fixture = await (hasStore ? SimulatedKvFixture.start() : SimulatedKvFixture.withoutStore());
  const { sim, kv, services } = fixture;
  const sent: string[] = [];
  const serve = (request: KeysRequest) => {
    sent.push(request.type);
    return sim.wait(serveKeys(request, kv, ({ message }) => message));
  };
  const read = async (viewport: Partial<Viewport>, previous: Reading | null = null) =>
    (await readViewport({ ...ALL, ...viewport }, previous, serve as SendKeysRequest)) as Reading;
  const write = (seen: Reading, value: string | null) =>
    serve({
      type: "write",
      key: seen.viewport.selected,
      value: value && btoa(value),
      ...preconditionOf(seen),
    });
  const put = (keys: string[], value = "") =>
    sim.wait(Promise.all(keys.map((key) => kv.put(key, value))));
  /** Returns the rows of every page, after checking the position that each page reports. */
  const pages = async (prefix: string) => {
    const all: string[][] = [];
    let offset = 0;
    for (let from: string | null = ""; from !== null;) {
      const { list }: Reading = await read({ prefix: btoa(prefix), from });
      expect(list.offset).toBe(offset);
      for (const row of list.rows) offset += "key" in row ? 1 : row.count;
      all.push(list.rows.map((row) => ("key" in row ? atob(row.key) : atob(row.prefix))));
      from = list.next;
      expect(from === null).toBe(offset === list.total);
    }
    return all;
  };
  return { fixture, sim, kv, services, sent, serve, read, write, put, pages };
}

describe("the reads of the Keys view", () => {
  it("lists every key once, and a folder of more than 20 keys as one row", async () => {
    const { put, pages } = await start();
    const [before, large, small] = [numbered("a", 49), numbered("b/", 100), numbered("c/", 20)];
    const folders = numbered("d", 17).map((name) => `${name}/`);
    await put([...before, ...large, "b0", ...small, ...folders.flatMap((it) => numbered(it, 21))]);
    expect(await pages("")).toEqual([
      [...before, "b/"],
      ["b0", ...small, ...folders.slice(0, 16)],
      folders.slice(16),
    ]);
    expect(await pages("b/")).toEqual([large.slice(0, 50), large.slice(50)]);
    expect(await pages("x")).toEqual([[]]);
  });

  it("reads an unused store", async () => {
    const { read, serve } = await start({ hasStore: false });
    await read(KEY_A);
    await serve({ type: "history", key: KEY_A.selected, revision: 0 });
    expect((await read({})).list).toMatchObject({ revision: 1, rows: [] });
  });

  it("ends a page early if its keys are long", async () => {
    const { put, pages } = await start();
    await put(numbered("k".repeat(140_000), 3));
    expect((await pages("")).map((page) => page.length)).toEqual([2, 1]);
  });

  it("reads one large value at a time, in turn, and an unchanged value only once", async () => {
    const { put, read, sent } = await start();
    const large = "x".repeat(300_000);
    await put(["a", "b"], large);
    let reading = await read(KEY_A);
    expect([...reading.previews.values()].map(({ value }) => atob(value).length)).toEqual([120]);
    await put(["a"], large);
    reading = await read(KEY_A, reading);
    expect(reading.previews.size).toBe(2);
    expect(reading.history).toMatchObject({
      versions: [{ sizeBytes: 300_000 }],
      earlier: "unread",
    });
    expect(atob(reading.current!.value).length).toBe(MAX_VALUE_BYTES);
    reading = await read(KEY_A, reading);
    sent.length = 0;
    await read(KEY_A, reading);
    await read({ ...KEY_A, generation: 1 }, reading);
    expect(sent).toEqual(["list", "list", "previews", "history"]);
  });

  it("starts a list again if its revision is compacted between two reads", async () => {
    const { kv, pages } = await start();
    const listPage = kv.listPage.bind(kv);
    vi.spyOn(kv, "listPage").mockImplementationOnce(async (...args) => {
      const page = await listPage(...args);
      await kv.compact((await kv.put("a", "")).revision);
      return page;
    });
    expect(await pages("")).toEqual([["a"]]);
  });

  it("reports a store that no node serves as a failure, and not as empty", async () => {
    const { read, write, services } = await start();
    const seen = await read(KEY_A);
    for (const service of services.values()) service.simClient.kill();
    const failure = JSON.stringify(await read({}));
    expect(failure).toMatch(/"failed".*no node has served the key-value store.*may be loading/);
    expect(failure).not.toContain("Nothing was changed");
    expect(JSON.stringify(await write(seen, "1"))).toMatch(/"failed".*Nothing was changed/);
  });
});

describe("the writes of the Keys view", () => {
  it("changes nothing if the key was created, changed, deleted or created again", async () => {
    const { sim, kv, put, read, write } = await start();
    const expectConflict = async (seen: Reading, reason: string) => {
      const now = await read(KEY_A, seen);
      expect(describeConflict(preconditionOf(seen), now)).toContain(reason);
      expect([await write(seen, "mine"), await write(seen, null)]).toEqual([CONFLICT, CONFLICT]);
      expect((await read({})).list.revision).toBe(now.list.revision);
    };
    const missing = await read(KEY_A);
    await put(["a"]);
    await expectConflict(missing, "already exists");
    const first = await read(KEY_A);
    await put(["a"]);
    await expectConflict(first, "was changed");
    await sim.wait(kv.delete("a"));
    await expectConflict(first, "lease expired");
    await put(["a"]);
    await expectConflict(first, "created again");
  });

  it("changes nothing if another write overtakes its transaction", async () => {
    const { sim, kv, put, read, write } = await start();
    await put(["a"]);
    const transact = kv.transaction.bind(kv);
    vi.spyOn(kv, "transaction").mockImplementation((transaction) =>
      kv.put("a", "theirs").then(() => transact(transaction)),
    );
    for (const value of ["mine", null]) {
      expect(await write(await read(KEY_A), value)).toEqual(CONFLICT);
      expect(await sim.wait(kv.get("a"))).toMatchObject({ value: "theirs" });
    }
  });

  it("writes to a store that was emptied, but only if the user has seen it", async () => {
    const { sim, put, read, write } = await start();
    await put(["a"]);
    const old = await read(KEY_A);
    const revision = await sim.wait(sim.admin.kv.clear());
    expect(await write(await read(KEY_A), "new")).toEqual({
      outcome: "done",
      result: revision! + 1,
    });
    expect(await write(old, "mine")).toEqual(CONFLICT);
  });

  it("reports an unknown outcome if the result of its transaction is lost", async () => {
    const { kv, put, read, write, services } = await start();
    await put(["a"]);
    const transact = kv.transaction.bind(kv);
    vi.spyOn(kv, "transaction").mockImplementation((transaction) => {
      for (const service of services.values()) service.simClient.kill();
      return transact(transaction);
    });
    expect(await write(await read(KEY_A), "mine")).toMatchObject({ outcome: "unknown" });
  });

  it.each(["locks/job/1", "snapshots/bank"])("deletes %s, but does not put it", async (key) => {
    const { sim, kv, put, read, write } = await start();
    await put([key], "old");
    const seen = await read({ selected: btoa(key) });
    expect(await write(seen, "new")).toMatchObject({ outcome: "failed" });
    expect(await sim.wait(kv.get(key))).toMatchObject({ value: "old" });
    expect(await write(seen, null)).toMatchObject({ outcome: "done" });
    expect(await sim.wait(kv.get(key))).toBeNull();
  });

  it("rejects a request that has no condition or has invalid bytes", () => {
    const valid = { type: "write", key: "YQ==", value: "", revision: 0 };
    expect(parseKeysRequest(valid)).toEqual(valid);
    const defects = [
      { revision: undefined },
      { revision: -1 },
      { value: undefined },
      { value: "a!" },
      { key: "" },
      { type: "previews", keys: numbered("a", 51) },
    ];
    for (const defect of defects) expect(parseKeysRequest({ ...valid, ...defect })).toBeNull();
  });
});
