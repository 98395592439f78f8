/** Tests the lists of several pages that an HTTP gateway streams, and its stale reads. */

import { beforeEach, describe, expect, it, vi } from "vitest";
import { BATCH_BYTES } from "../../src/formats/kv/queries.ts";
import { createHandler } from "../../src/http/gateway.ts";
import { TransferBudget } from "../../src/http/transfer-budget.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";

interface List {
  readonly revision: number;
  readonly keys: readonly { readonly key: string }[];
  readonly next?: string;
}

/** The keys of a list of three pages. */
const KEYS = ["app/0", "app/1", "app/2", "app/3", "app/4", "app/5"];
const VALUE = "v".repeat(BATCH_BYTES * 0.55);

let fixture: SimulatedKvFixture;
let budget: TransferBudget;
let handle: ReturnType<typeof createHandler>;

beforeEach(async () => {
  fixture = await SimulatedKvFixture.start();
  const { client, simClient } = fixture.program;
  const { clock } = simClient.process;
  const options = { client, kv: client.kv, node: null, token: null, version: "1.0.0", clock };
  budget = new TransferBudget();
  handle = createHandler(options, budget, new AbortController().signal);
  for (const key of KEYS) await wait(fixture.kv.put(key, VALUE));
  await fixture.sim.runFor(1_000);
});

const wait = <T>(promise: Promise<T>): Promise<T> => fixture.sim.wait(promise);
const createExchange = () => ({ isActive: () => true, setIdleTimeout: () => {} });
const get = (path: string, exchange = createExchange()): Promise<Response> =>
  handle(new Request(`http://localhost${path}`), "127.0.0.1", exchange);

/** Reads the body of a list, and returns the names of its keys and its `next`. */
async function readList(response: Response) {
  const { keys, next } = (await response.json()) as List;
  return { keys: keys.map(({ key }) => key), next };
}

/** Reads a body that must fail, and returns the text before the failure. */
async function readBrokenBody(response: Response): Promise<string> {
  let text = "";
  const read = async (): Promise<void> => {
    for await (const chunk of response.body!) text += Buffer.from(chunk).toString();
  };
  const [outcome] = await wait(Promise.allSettled([read()]));
  expect(outcome.status).toBe("rejected");
  return text;
}

function loseQuorum(): void {
  for (const id of [1, 2]) fixture.sim.scenario.machine(id).kill();
}

describe("a list of several pages", () => {
  it("has all keys of the first page's revision, although they change meanwhile", async () => {
    const response = await wait(get("/kv?prefix=app/"));
    await wait(fixture.kv.delete({ key: "app/4" }));
    await wait(fixture.kv.put("app/6", ""));
    expect(await wait(readList(response))).toEqual({ keys: KEYS, next: undefined });
  });

  it("is cut at exactly its limit, wherever a page ends", async () => {
    for (let limit = 1; limit <= KEYS.length + 1; limit++) {
      const list = await wait(get(`/kv?prefix=app/&limit=${limit}`).then(readList));
      expect(list).toEqual({ keys: KEYS.slice(0, limit), next: KEYS[limit] });
    }
  });

  it("keeps its end on every page, and is marked as partial", async () => {
    const response = await wait(get("/kv?prefix=app/&end=app/5"));
    const keys = KEYS.slice(0, 5).map((key) => ({ key }));
    expect(await wait(response.json())).toMatchObject({ partial: true, keys });
  });

  it("has no tag, unlike a list of one page", async () => {
    expect((await wait(get("/kv?prefix=app/"))).headers.has("etag")).toBe(false);
    expect((await wait(get("/kv?prefix=app/0"))).headers.has("etag")).toBe(true);
  });

  it.each([
    ["the quorum is lost", loseQuorum],
    ["the budget has no room for a later page", () => budget.track(createExchange(), 1 << 30)],
  ])("fails with unclosed JSON and without next if %s", async (_, causeFailure) => {
    const response = await wait(get("/kv?prefix=app/"));
    causeFailure();
    const text = await readBrokenBody(response);
    expect(text).toContain('"key":"app/0"');
    expect(/\]|next/.exec(text)?.[0]).toBeUndefined();
  });

  it("reads no page ahead of its client", async () => {
    const listPage = vi.spyOn(fixture.kv, "listPage");
    const response = await wait(get("/kv?prefix=app/"));
    await wait(response.body!.getReader().read());
    await fixture.sim.runFor(1_000);
    expect(listPage).toHaveBeenCalledOnce();
  });
});

describe("stale=1", () => {
  it("marks a response of any status, but only if it may be out of date", async () => {
    const paths = ["/kv/app/0?", "/kv/absent?", "/kv?prefix=app/0&", "/kv?prefix=app/&"];
    const readMarks = async () => {
      const responses = await wait(Promise.all(paths.map((path) => get(`${path}stale=1`))));
      return responses.map(({ status, headers }) => `${status} ${headers.get("raft-stale")}`);
    };
    expect(await readMarks()).toEqual(["200 null", "404 null", "200 null", "200 null"]);
    loseQuorum();
    expect(await readMarks()).toEqual(["200 1", "404 1", "200 1", "200 1"]);
  });

  it.each([
    ["a key", "/kv/app/0?stale=1"],
    ["a list of one page", "/kv?prefix=app/0&stale=1"],
    ["a list of several pages", "/kv?prefix=app/&stale=1"],
  ])("returns %s beside a crowd that asks for a revision that no node has", async (_, path) => {
    const expected = await wait(get(path).then((response) => response.text()));
    loseQuorum();
    const crowd = Array.from({ length: 100 }, () => get(`${path}&revision=999`));
    await fixture.sim.runFor(100);
    const text = await wait(get(path).then((response) => response.text()));
    expect(text === expected).toBe(true);
    for (const { status } of await wait(Promise.all(crowd))) expect(status).toBe(503);
  });
});
