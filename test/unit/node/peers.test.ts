/** What a node knows of the others, and says of them: who may operate an open cluster, who lives
 *  under an id, and where. */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord } from "../../../src/base/types.ts";
import { AddressBook } from "../../../src/node/address-book.ts";
import { peerReports, type PeerReportDependencies } from "../../../src/node/peer-reports.ts";
import { Peers, type PeersDependencies } from "../../../src/node/peers.ts";
import type { Endpoint } from "../../../src/transport/endpoint.ts";
import type { Connection, NodeConnection } from "../../../src/transport/types.ts";
import { helloOf } from "../../support/node/bootstrap-fixture.ts";
import { leaderOfThree } from "../../support/node/fake-status.ts";
import { stub, type Stub } from "../../support/stub.ts";

const NOW_MS = 10_000;

function met(id: number, host = `10.0.0.${id}`, parts = {}, lastHeardMs = 0): NodeConnection {
  const hello = helloOf({ id, ...parts });
  const remote = { kind: "node", identity: hello, hello, address: { host, port: 7_400 + id } };
  return {
    remote,
    rttMs: 0.2,
    lastContactMs: lastHeardMs,
    unansweredSinceMs: Infinity,
  } as NodeConnection;
}

/** What node 1 knows, on 10.0.0.1, at 10,000 ms. `members`: of its cluster; null: it has none. */
function setUp(
  connections: readonly NodeConnection[] = [],
  members: readonly { readonly id: number; readonly incarnation: string }[] | null = null,
  rememberedHost: string | null = null,
  auth: "open" | "key" = "open",
) {
  const nodeConnection: Endpoint["nodeConnection"] = (id, fits = () => true) =>
    connections.find(({ remote }) => {
      return (
        remote.kind === "node" && remote.identity.id === id && fits(remote.identity, remote.hello)
      );
    });
  const remembered = rememberedHost === null ? null : { host: rememberedHost, port: 7_402 };
  const deps: Stub<PeersDependencies & PeerReportDependencies> = {
    options: { id: 1, initialVoters: [1, 2, 3], key: { auth } },
    self: { id: 1 },
    clock: { monotonicMs: () => NOW_MS, wallMs: () => NOW_MS },
    endpoint: { nodes: () => connections, nodeConnection },
    directory: {
      identity: { bootstrapRecord: null },
      rememberAddress: () => {},
      rememberSuccessorMember: () => {},
      rememberedAddress: () => remembered,
    },
    localHosts: () => ["10.0.0.1", "127.0.0.1"],
  };
  const core = () => (members === null ? undefined : { configuration: { members } });
  const peers = new Peers(stub<PeersDependencies>({ ...deps, core }));
  return { peers, reportDeps: { ...stub<PeerReportDependencies>(deps), peers } };
}

it.each([
  ["a member", [{ id: 2, incarnation: "2a" }]],
  ["a node that waits outside", null],
])("%s takes orders from its own machine and from those that run members", (_who, members) => {
  const { peers } = setUp([met(2, "10.0.0.2", { isMember: true }), met(5)], members);
  const hosts = ["127.0.0.1", "10.0.0.1", "10.0.0.2", "10.0.0.5", "10.0.0.11"];
  const may = hosts.map((host) => peers.isAdmin(met(9, host)));
  expect(may).toEqual([true, true, true, false, false]);
});

it.each([true, false])("whoever has the node key may order, from anywhere: %s", (hasNodeKey) => {
  const remote = { kind: "client", hasNodeKey, address: { host: "10.0.0.11", port: 9 } } as const;
  const { peers } = setUp([], null, null, "key");
  expect(peers.isAdmin({ remote } as Connection)).toBe(hasNodeKey);
});

it.each([
  ["says hello and leaves", ["hello 1", "bye 1"], true],
  ["says hello late", ["hello 1", "bye 1", "hello 1"], true],
  ["is followed by another", ["hello 1", "bye 1", "hello 2"], false],
  ["says its last word behind the next one's first", ["hello 1", "hello 2", "bye 1"], false],
  ["is followed by one that leaves", ["hello 1", "hello 2", "bye 1", "bye 2"], true],
])("a node has stopped if its newest process said so: one that %s", (_what, words, isStopped) => {
  const { peers } = setUp();
  for (const [nowMs, word] of words.entries()) {
    const hello = helloOf({ id: 2, bootId: word.slice(-1) });
    if (word.startsWith("bye")) peers.handleShutdown(hello, nowMs);
    else if (!peers.hasShutDown(hello.bootId))
      peers.handleHello(hello, { host: "h", port: 1 }, nowMs);
  }
  expect(peers.statusOf(2).stopped).toBe(isStopped);
});

it.each([
  ["wiped and started again", [900, 100], null, "b1"],
  ["not met again yet", [900], null, null],
  ["a member, and silent for a moment", [900, 100], "b0", "b0"],
  ["a member, and silent for long", [5_000, 100], "b0", "b1"],
])("who lives under an id that was: %s", (_what, silentMs, named, living) => {
  const connections = silentMs.map((ms, at) =>
    met(4, "10.0.0.4", { incarnation: `b${at}` }, NOW_MS - ms),
  );
  const { peers } = setUp(connections, named === null ? [] : [{ id: 4, incarnation: named }]);
  expect(peers.liveIncarnation(4, NOW_MS)).toBe(living);
});

it.each([
  ["before anything is founded, the next one that is missed", null, null, 3],
  ["beside founders", [1, 2, 3], null, 4],
  ["beside a recovered cluster, which names one founder", [1], null, 4],
  ["where this node knew more members than that", [1], [1, 2, 3, 4], 5],
])("an id is free that nobody is known to have: %s", (_what, founders, members, free) => {
  const { peers } = setUp(
    [],
    members?.map((id) => ({ id, incarnation: `${id}a` })),
  );
  peers.handleHello(helloOf({ id: 2 }), { host: "10.0.0.2", port: 1 }, 0);
  const theirs = founders === null ? null : { initialMembers: founders.map((id) => ({ id })) };
  expect(peers.findFreeId(theirs as BootstrapRecord | null)).toBe(free);
});

describe("a report", () => {
  const { members } = leaderOfThree.configuration;
  const address = { host: "10.0.0.2", port: 7_402 };

  it("tells a member from another process under its id, each with its own contact", () => {
    const connections = [
      met(2, "10.0.0.2", { incarnation: "2b" }, 9_500),
      met(3, "10.0.0.3", {}, 9_990),
    ];
    const { peers, reportDeps } = setUp(connections, members);
    peers.handleHello(helloOf({ id: 2 }), address, 1_000);
    expect(peerReports(reportDeps, leaderOfThree)).toMatchObject([
      { id: 2, incarnation: "2a", member: true, lastContactMs: 9_000 },
      { id: 2, incarnation: "2b", member: false, lastContactMs: 500 },
      { id: 3, incarnation: "3a", member: true, lastContactMs: 10 },
    ]);
  });

  it("names a peer of the same machine by one address, however it was met", () => {
    const near = { host: "127.0.0.1", port: 7_402 };
    for (const met of [near, address]) {
      const { peers, reportDeps } = setUp([], members);
      peers.handleHello(helloOf({ id: 2, addresses: [address, near] }), met, 0);
      expect(peerReports(reportDeps, leaderOfThree)[0]).toMatchObject({ id: 2, address });
    }
  });

  it.each([
    ["127.0.0.1", "10.0.0.1"],
    ["10.0.0.2", "10.0.0.2"],
  ])("of a peer that was met at %s before the start says %s", (remembered, host) => {
    const { reportDeps } = setUp([], members, remembered);
    expect(peerReports(reportDeps, leaderOfThree)[0]).toMatchObject({ id: 2, address: { host } });
  });
});

it("known addresses are dialed while nobody is met there, not more often than every 5 s", () => {
  const addressBook = new AddressBook();
  addressBook.add({ host: "127.0.0.1", port: 7_401 });
  expect(addressBook.takeDue(() => true, 0)).toEqual([]);
  const dialed: number[] = [];
  for (let nowMs = 0; nowMs <= 12_000; nowMs += 100)
    if (addressBook.takeDue(() => false, nowMs).length > 0) dialed.push(nowMs);
  expect(dialed).toEqual([0, 5_000, 10_000]);
  for (let port = 1; port <= 1_000; port += 1) addressBook.add({ host: "127.0.0.1", port });
  expect(addressBook.takeDue(() => false, 20_000)).toHaveLength(256);
});
