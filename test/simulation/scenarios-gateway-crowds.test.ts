/** Tests that a crowd of slow requests at an HTTP gateway does not delay its other clients. */

import { beforeEach, describe, expect, it, vi } from "vitest";
import { createHandler } from "../../src/http/gateway.ts";
import { TransferBudget } from "../../src/http/transfer-budget.ts";
import { countExaminedKeys } from "../support/etcd/examined-keys.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";

let fixture: SimulatedKvFixture;
let handle: ReturnType<typeof createHandler>;
/** The token with which the lock "held" is held. */
let token: number;

beforeEach(async () => {
  fixture = await SimulatedKvFixture.start();
  const { client, simClient } = fixture.program;
  const { clock } = simClient.process;
  const options = { client, kv: client.kv, node: null, token: null, version: "1.0.0", clock };
  handle = createHandler(options, new TransferBudget(), new AbortController().signal);
  ({ token } = await wait(call("POST /locks/held?ttl=600s")));
});

const wait = <T>(promise: Promise<T>): Promise<T> => fixture.sim.wait(promise);

/** Sends a request such as "PUT /kv/a". */
async function call(line: string, body: string | null = null) {
  const [method = "", path = ""] = line.split(" ");
  const headers = { "raft-cluster-id": fixture.program.client.clusterId! };
  const request = new Request(`http://localhost${path}`, { method, headers, body });
  const exchange = { isActive: () => true, setIdleTimeout: () => {} };
  const response = await handle(request, "127.0.0.1", exchange);
  return { ...((await response.json()) as { token: number }), status: response.status };
}

/** Renews a lock and a key, puts and deletes a key, and acquires a lock, all at the same time. */
async function expectOthersServed(): Promise<void> {
  const responses = await wait(
    Promise.all([
      call(`PUT /locks/held?token=${token}`),
      call("PUT /kv/service?ttl=600s&renew=1"),
      call("PUT /kv/plain"),
      call("DELETE /kv/absent"),
      call("POST /locks/free"),
    ]),
  );
  expect(responses.map(({ status }) => status)).toEqual([200, 200, 200, 404, 200]);
}

describe("the small requests of a gateway", () => {
  it.each([
    ["fenced puts", 400, 200, () => call(`PUT /kv/a?lock=held&token=${token}`)],
    ["fenced deletions", 400, 404, () => call(`DELETE /kv/a?lock=held&token=${token}`)],
    ["puts of large values", 150, 200, () => call("PUT /kv/a", "v".repeat(70_000))],
  ])("overtake most of a crowd of earlier %s", async (_, count, status, send) => {
    const statuses: number[] = [];
    const crowd = Array.from({ length: count }, async () => statuses.push((await send()).status));
    await fixture.sim.until("the crowd is being served", () => statuses.length > 0);
    await expectOthersServed();
    expect(statuses.length).toBeLessThan(count / 2);
    await wait(Promise.all(crowd));
    expect(new Set(statuses)).toEqual(new Set([status]));
  });
});

describe("a crowd of contenders at a gateway", () => {
  const COUNT = 100;

  /** Lets `COUNT` requests join the queue of the lock "held", and returns their responses. */
  async function joinQueue(waitTime: string) {
    const reads = vi.spyOn(fixture.kv, "readRanges");
    const request = `POST /locks/held?ttl=600s&wait=${waitTime}`;
    const responses = Array.from({ length: COUNT }, () => call(request));
    await fixture.sim.until(
      "all have read the queue",
      () => reads.mock.settledResults.length >= COUNT,
    );
    await fixture.sim.runFor(200);
    reads.mockRestore();
    return responses;
  }

  it("joins without a search and a watch for each contender, and gets the lock in order", async () => {
    const examined = countExaminedKeys();
    const watches = vi.spyOn(fixture.kv, "watch");
    const responses = await joinQueue("600s");
    expect(watches).toHaveBeenCalledOnce();
    expect(examined.count).toBeLessThan(10 * COUNT);
    for (const response of responses.slice(0, 3)) {
      await wait(call(`DELETE /locks/held?token=${token}`));
      ({ token } = await wait(response));
      expect(await wait(fixture.program.client.locks())).toMatchObject([{ token }]);
    }
  });

  it("is overtaken by the other requests if all give up at the same time", async () => {
    const responses = await joinQueue("1s");
    const searches = vi.spyOn(fixture.kv, "readRanges");
    await fixture.sim.until("the searches begin", () => searches.mock.calls.length > 0);
    expect(await wait(call(`PUT /locks/held?token=${token}`))).toMatchObject({ status: 200 });
    expect(searches.mock.calls.length).toBeLessThan(COUNT / 2);
    for (const response of await wait(Promise.all(responses)))
      expect(response).toMatchObject({ status: 423, holder: expect.stringMatching(/HTTP client/) });
    expect(await wait(fixture.program.client.locks())).toMatchObject([{ token, waiting: 0 }]);
  });
});
