/** Tests the member list and the leader that etcd servers report, on a simulated cluster. */

import { beforeEach, describe, expect, it } from "vitest";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import {
  SimulatedEtcdFixture,
  type SimulatedServer,
} from "../support/etcd/simulated-etcd-fixture.ts";

/** A time within which every server has noticed a change. */
const SETTLE_MS = 5_000;

let etcd: SimulatedEtcdFixture;

beforeEach(async () => {
  etcd = await SimulatedEtcdFixture.start();
  // Only the leader's service can set up a new store. This one has no URL, so it is not listed.
  await etcd.startServer();
});

const wait = <T>(promise: Promise<T>): Promise<T> => etcd.sim.wait(promise);
const statusOf = ({ api }: SimulatedServer) => wait(api.status({}, DEFAULT_CALL));
const idOf = async (server: SimulatedServer) => (await statusOf(server)).header.memberId;

async function startOnNode(
  id: number,
  urls = [`http://n${id}`],
  loopbackId = `n${id}`,
): Promise<SimulatedServer> {
  const identity = { name: `n${id}`, loopbackId, clientUrls: () => urls };
  const server = await etcd.startServer(etcd.sim.scenario.machine(id), identity);
  await etcd.sim.runFor(500);
  return server;
}

/** Returns each member's name and URLs, in alphabetical order. */
async function listOf({ api }: SimulatedServer): Promise<string[]> {
  const { members } = await wait(api.memberList({ linearizable: false }, DEFAULT_CALL));
  return members.map(({ name, clientUrls }) => [name, ...clientUrls].join(" ")).sort();
}

describe("the member list", () => {
  it("names all servers, also after a snapshot, and creates no revision", async () => {
    const first = await startOnNode(1);
    await wait(first.api.defragment({}, DEFAULT_CALL));
    first.service.kill();
    await etcd.trim();
    for (const server of [await startOnNode(2), await startOnNode(3)]) {
      expect(await listOf(server)).toEqual(["n1 http://n1", "n2 http://n2", "n3 http://n3"]);
      expect((await statusOf(server)).header.revision).toBe(1);
    }
  });

  it("needs a quorum only if the request is linearizable", async () => {
    const server = await startOnNode(1);
    const listLinearizably = () =>
      wait(server.api.memberList({ linearizable: true }, DEFAULT_CALL));
    expect((await listLinearizably()).members).toHaveLength(1);
    for (const id of [2, 3]) etcd.sim.scenario.machine(id).kill();
    await etcd.sim.runFor(SETTLE_MS);
    expect(await listOf(server)).toEqual(["n1 http://n1"]);
    await expect(listLinearizably()).rejects.toThrow("etcdserver: ");
  });

  it("gives a loopback URL only to the local clients of the same machine", async () => {
    const local = await startOnNode(1, ["http://127.0.0.1:1"], "a");
    const open = await startOnNode(2, ["http://a", "http://localhost:2"], "a");
    const remote = await startOnNode(3, ["http://127.0.0.1:1"], "b");
    expect(await listOf(local)).toEqual([
      "n1 http://127.0.0.1:1",
      "n2 http://a http://localhost:2",
      "n3",
    ]);
    expect(await listOf(open)).toEqual(["n1", "n2 http://a", "n3"]);
    expect(await listOf(remote)).toEqual(["n1", "n2 http://a", "n3 http://127.0.0.1:1"]);
  });

  it("keeps a node's server and its ID through an outage and a change of its URL", async () => {
    const [first, second] = [await startOnNode(1), await startOnNode(2)];
    const id = await idOf(second);
    second.service.kill();
    const { lastIndex } = etcd;
    await etcd.sim.runFor(60_000);
    const urls = ["http://n2"];
    expect(await idOf(await startOnNode(2, urls))).toBe(id);
    expect(etcd.lastIndex).toBe(lastIndex);
    urls[0] = "http://moved";
    await etcd.sim.runFor(SETTLE_MS);
    expect(await listOf(first)).toEqual(["n1 http://n1", "n2 http://moved"]);
  });

  it("never leaves a connected client without a URL, as when all certificates expire", async () => {
    const [firstUrls, secondUrls] = [["http://n1"], ["http://n2"]];
    const first = await startOnNode(1, firstUrls);
    await startOnNode(2, secondUrls);
    firstUrls.pop();
    await etcd.sim.runFor(SETTLE_MS);
    expect(await listOf(first)).toEqual(["n1", "n2 http://n2"]);
    secondUrls.pop();
    await etcd.sim.runFor(SETTLE_MS);
    expect(await listOf(first)).toEqual(["n1 http://n1"]);
  });

  it("drops a node that restarts without the port", async () => {
    const [first, second] = [await startOnNode(1), await startOnNode(2)];
    second.service.kill();
    await startOnNode(2, []);
    expect(await listOf(first)).toEqual(["n1 http://n1"]);
  });

  it("drops a removed node permanently, even if its server keeps running", async () => {
    const [first] = [await startOnNode(1), await startOnNode(2)];
    await wait(etcd.sim.admin.removeMember(2));
    await etcd.sim.runFor(SETTLE_MS);
    const { lastIndex } = etcd;
    await etcd.sim.runFor(SETTLE_MS);
    expect(await listOf(first)).toEqual(["n1 http://n1"]);
    expect(etcd.lastIndex).toBe(lastIndex);
  });

  it("has no server of the previous cluster after a recovery", async () => {
    await startOnNode(2);
    await startOnNode(3);
    const successor = await etcd.recoverFrom(1);
    const identity = { name: "new", clientUrls: () => ["http://new"] };
    expect(await listOf(await etcd.startServer(successor, identity))).toEqual(["new http://new"]);
  });
});

describe("the server of a node whose cluster was replaced", () => {
  it("learns the reason why it gets no more changes", async () => {
    await etcd.recoverFrom(1);
    const old = etcd.sim.scenario.machine(2);
    old.start();
    const { events } = await etcd.spawnService(old);
    await etcd.sim.runFor(SETTLE_MS);
    expect(events.filter(({ type }) => type === "exclusion")).toEqual([
      { type: "exclusion", reason: expect.stringMatching(/^node 2 .* restore or recovery/) },
    ]);
  });
});

describe("the leader that the servers name", () => {
  // A node without a service would hand its leadership on.
  beforeEach(async () => {
    for (const id of [2, 3]) await startOnNode(id, []);
  });

  it("is the Raft leader's server, or the first member if that node has none", async () => {
    const servers = [await startOnNode(1), await startOnNode(2)] as const;
    const [first, second] = [await idOf(servers[0]), await idOf(servers[1])];
    for (const [position, expected] of [first, second, first < second ? first : second].entries()) {
      await wait(etcd.sim.admin.transferLeadership(position + 1));
      await etcd.sim.runFor(500);
      for (const server of servers) expect((await statusOf(server)).leader).toBe(expected);
    }
  });

  it("is counted in the metrics when it changes, and is 0 on a server that is cut off", async () => {
    const server = await startOnNode(1);
    const { leaderChanges } = await wait(server.api.metrics());
    for (let i = 0; i < 2; i++) {
      await wait(etcd.sim.admin.transferLeadership(etcd.sim.scenario.follower().id));
      await etcd.sim.runFor(2_000);
    }
    etcd.isolate(server);
    await etcd.sim.runFor(SETTLE_MS);
    expect(await wait(server.api.metrics())).toMatchObject({
      leaderId: 0n,
      leaderChanges: leaderChanges + 2,
    });
  });
});
