/** Tests that a client on a slow link makes progress, and transfers no large message twice. */

import { beforeEach, describe, expect, it, vi } from "vitest";
import { sleep } from "../../src/base/os/clock.ts";
import { LARGE_PAGE_LIMIT } from "../../src/formats/kv/queries.ts";
import type { RaftClient } from "../../src/client/client.ts";
import { JOURNAL, type Journal, type Program } from "../support/simulator/journal-fixture.ts";
import { slowLink, SlowLinkFixture } from "../support/simulator/slow-link-fixture.ts";

/** The allowance for headers, acknowledgments and the heartbeats between the nodes. */
const OVERHEAD_FACTOR = 1.3;

let fixture: SlowLinkFixture;
let program: Program;
let client: RaftClient;

beforeEach(async () => {
  fixture = await SlowLinkFixture.start();
  ({ client } = program = await fixture.sim.connect());
  await fixture.sim.wait(client.kv.get("key"));
});

/** Runs `work`, and checks that all hosts together send little more than `payloadBytes`. */
async function expectTraffic(payloadBytes: number, work: () => Promise<unknown>): Promise<void> {
  const { sentBytes } = await fixture.measure(work);
  expect(sentBytes / payloadBytes).toBeLessThan(OVERHEAD_FACTOR);
}

/** Appends entries over fast links, each as a record of its own, and returns the last index. */
async function append(count: number, bytes: number): Promise<number> {
  const { sim } = fixture;
  let index = 0;
  for (let i = 0; i < count; i++) ({ index } = await sim.wait(sim.admin.send("x".repeat(bytes))));
  await sim.runFor(100);
  return index;
}

describe("a list of large values", () => {
  beforeEach(async () => {
    const { sim } = fixture;
    for (let i = 0; i < 26; i++) await sim.wait(sim.admin.kv.put(`k${i}`, "x".repeat(50_000)));
    await sim.runFor(100);
  });

  async function readPageSizes(): Promise<number[]> {
    const pages = await fixture.sim.wait(Array.fromAsync(client.kv.listPages({ prefix: "" }, {})));
    return pages.map(({ entries }) => entries.length);
  }

  it("continues in pages of 1 MiB on a fast link", async () => {
    expect(await readPageSizes()).toEqual([6, 20]);
  });

  it("gives the HTTP API a page of 256 KiB, whatever its limit", async () => {
    const page = await fixture.sim.wait(client.kv.listPage("", { limit: LARGE_PAGE_LIMIT }));
    expect(page.entries).toHaveLength(6);
  });

  it("keeps to pages of 256 KiB at 10 Mbit/s", async () => {
    fixture.setLinks(slowLink(10), program.simClient.host);
    expect(await readPageSizes()).toEqual([6, 6, 6, 6, 2]);
  });

  it("downloads a large page once, beyond its timeout, if the link falls to 1 Mbit/s", async () => {
    const pages = client.kv.listPages({ prefix: "" }, {});
    await fixture.sim.wait(pages.next());
    fixture.setLinks(slowLink(1), program.simClient.host);
    const { sentBytes, elapsedMs } = await fixture.measure(async () => {
      expect((await pages.next()).value?.entries).toHaveLength(20);
    });
    expect(elapsedMs).toBeGreaterThan(8_000);
    // The window of the fast link overflows the queue at first, so some chunks are sent twice.
    expect(sentBytes / (20 * 50_000)).toBeLessThan(1.5);
  });
});

describe("a reader behind a link of 1 Mbit/s", () => {
  beforeEach(() => fixture.setLinks(slowLink(1), program.simClient.host));

  it.each([
    { readers: 1, count: 16, bytes: 50_000 },
    { readers: 1, count: 1, bytes: 400_000 },
    { readers: 1, count: 1, bytes: 30_000 },
    { readers: 3, count: 4, bytes: 50_000 },
  ])("downloads the log once: %o", async ({ readers, count, bytes }) => {
    await append(count, bytes);
    const read = async () => expect(await Array.fromAsync(client.log())).toHaveLength(count);
    await expectTraffic(readers * count * bytes, async () => {
      await Promise.all(Array.from({ length: readers }, read));
    });
  });

  it("downloads a single entry once", async () => {
    const index = await append(1, 500_000);
    await expectTraffic(500_000, () => client.entry(index));
  });

  it("follows the log without reporting an outage", async () => {
    await append(1, 500_000);
    const onUnavailable = vi.fn();
    await expectTraffic(500_000, async () => {
      for await (const _ of client.follow({ onUnavailable })) break;
    });
    expect(onUnavailable).not.toHaveBeenCalledWith(expect.any(Error));
  });

  it("lists and watches a value that takes longer than the timeout", async () => {
    const { sim } = fixture;
    const { revision } = await sim.wait(sim.admin.kv.put("key", "x".repeat(800_000)));
    await sim.runFor(100);
    await expectTraffic(800_000, () => client.kv.list({ prefix: "key" }));
    await expectTraffic(800_000, () => client.kv.watch("key", { from: revision }).next());
  });

  it("loads the snapshot of a state machine once", async () => {
    const definition = {
      ...JOURNAL,
      snapshot: (state: Journal) => JSON.stringify(state).padEnd(800_000),
      restore: (snapshot: string) => JSON.parse(snapshot) as Journal,
    };
    await fixture.sim.replicate(definition);
    await expectTraffic(800_000, () =>
      client.replicate("journal", definition, { timeoutMs: 1_500 }),
    );
  });

  it("repeats a lost request although other responses keep arriving", async () => {
    const index = await append(1, 40_000);
    const { sim } = fixture;
    const done = new AbortController();
    const keepReading = async () => {
      while (!done.signal.aborted) await client.log().next();
    };
    const readers = Promise.all([keepReading(), keepReading()]);
    await sim.runFor(500);
    sim.isolate(program);
    const lost = client.entry(index).finally(() => done.abort());
    await sim.runFor(5);
    sim.isolate(program, "heal");
    expect(await sim.wait(lost)).toHaveLength(40_000);
    await sim.wait(readers);
  });

  it("fails soon after the nodes stop responding in the middle of a page", async () => {
    await append(1, 1_000_000);
    const { sim } = fixture;
    program.simClient.process.clock.after(4_000, () => sim.isolate(program));
    const { cluster } = sim.scenario;
    const startMs = cluster.nowMs;
    const error = await sim.failure(client.log().next());
    const elapsedMs = cluster.nowMs - startMs;
    expect(error.isRetryable).toBe(true);
    expect(elapsedMs).toBeGreaterThan(4_000);
    // The reader gives up the page within a second, and then asks the leader for one timeout.
    expect(elapsedMs).toBeLessThan(7_000);
  });
});

describe("a writer on a network of 2 Mbit/s", () => {
  const ENTRY_BYTES = 300_000;

  beforeEach(() => fixture.setLinks(slowLink(2)));

  /** Appends a large entry, and waits until all copies of it have been sent. */
  async function write(): Promise<void> {
    await client.send("x".repeat(ENTRY_BYTES), { timeoutMs: 20_000 });
    await sleep(program.simClient.process.clock, 2_000);
  }

  it("uploads a large entry once, although its commit takes seconds", async () => {
    await expectTraffic(3 * ENTRY_BYTES, write);
  });

  it("lets a follower forward a large entry once", async () => {
    fixture.sim.scenario.cluster.partition([program.simClient], [fixture.servers[0]!.machine]);
    await fixture.sim.wait(client.send("finds the route"));
    await expectTraffic(4 * ENTRY_BYTES, write);
  });
});
