/** Tests what a node knows and reports about its peers: liveness and addresses. */

import { describe, expect, it } from "vitest";
import { peerReports, type PeerReportDependencies } from "../../../src/node/peer-reports.ts";
import { Peers, type PeersDependencies } from "../../../src/node/peers.ts";
import type { Endpoint } from "../../../src/network/transport/endpoint.ts";
import type { NodeConnection } from "../../../src/network/transport/types.ts";
import { helloOf } from "../../support/node/bootstrap-fixture.ts";
import { leaderOfThree } from "../../support/node/fake-status.ts";
import { stub, type Stub } from "../../support/stub.ts";

const NOW_MS = 10_000;

/** Returns a connection to node `id` at `host`. `overrides` replaces fields of the node's hello. */
function connectionOf(
  id: number,
  host = `10.0.0.${id}`,
  overrides = {},
  lastContactMs = 0,
): NodeConnection {
  const hello = helloOf({ id, ...overrides });
  const remote = { kind: "node", identity: hello, hello, address: { host, port: 7_400 + id } };
  return {
    remote,
    hasSecretKey: false,
    rttMs: 0.2,
    lastContactMs,
    unansweredSinceMs: Infinity,
  } as NodeConnection;
}

/**
 * Creates the peer table of node 1, which runs on 10.0.0.1. The current time is `NOW_MS`.
 *
 * @param members - The members of the node's cluster, or null if the node is not a member.
 * @param rememberedHost - The peer address that the node saved before its last restart, if any.
 */
function setUp(
  connections: readonly NodeConnection[] = [],
  members: readonly { readonly id: number; readonly incarnation: string }[] | null = null,
  rememberedHost: string | null = null,
  auth: "none" | "key" = "none",
  localHosts = ["10.0.0.1", "127.0.0.1"],
) {
  const nodeConnection: Endpoint["nodeConnection"] = (id, matches = () => true) =>
    connections.find(({ remote }) => {
      return (
        remote.kind === "node" &&
        remote.identity.id === id &&
        matches(remote.identity, remote.hello)
      );
    });
  const remembered = rememberedHost === null ? null : { host: rememberedHost, port: 7_402 };
  const deps: Stub<PeersDependencies & PeerReportDependencies> = {
    options: { id: 1, initialVoters: [1, 2, 3], key: { auth } },
    self: { id: 1 },
    clock: { monotonicMs: () => NOW_MS, wallMs: () => NOW_MS },
    endpoint: { nodes: () => connections, nodeConnection },
    directory: {
      identity: { bootstrapRecord: null, successorMembers: [] },
      rememberAddress: () => {},
      rememberSuccessorMember: () => {},
      rememberedAddress: () => remembered,
      rememberedAddresses: () => (remembered === null ? [] : [remembered]),
    },
    localHosts: () => localHosts,
  };
  const core = () => (members === null ? undefined : { configuration: { members } });
  const peers = new Peers(stub<PeersDependencies>({ ...deps, core }));
  return { peers, reportDeps: { ...stub<PeerReportDependencies>(deps), peers } };
}

describe("Peers.reachableHosts", () => {
  it("chooses the network of a peer even before the bootstrap, when no address is saved", () => {
    const { peers } = setUp([], null, null, "none", ["192.168.9.1", "10.0.0.1", "127.0.0.1"]);
    peers.handleHello(helloOf({ id: 2 }), { host: "10.0.0.2", port: 7_402 }, NOW_MS);
    expect(peers.reachableHosts()).toEqual(["10.0.0.1"]);
  });
});

describe("Peers.statusOf", () => {
  it.each([
    [
      "reports a node as stopped after its process announces a shutdown",
      ["hello 1", "bye 1"],
      true,
    ],
    [
      "reports a node as stopped even if a delayed message from it arrives after its shutdown",
      ["hello 1", "bye 1", "hello 1"],
      true,
    ],
    [
      "reports a node as running after a new process replaces the stopped process",
      ["hello 1", "bye 1", "hello 2"],
      false,
    ],
    [
      "reports a restarted node as running even if the shutdown notice of its old process arrives late",
      ["hello 1", "hello 2", "bye 1"],
      false,
    ],
    [
      "reports a node as stopped after both its old and its new process have shut down",
      ["hello 1", "hello 2", "bye 1", "bye 2"],
      true,
    ],
  ])("%s", (_, messages, isStopped) => {
    const { peers } = setUp();
    for (const [nowMs, message] of messages.entries()) {
      const hello = helloOf({ id: 2, bootId: message.slice(-1) });
      if (message.startsWith("bye")) peers.handleShutdown(hello, nowMs);
      else if (!peers.hasShutDown(hello.bootId))
        peers.handleHello(hello, { host: "h", port: 1 }, nowMs);
    }
    expect(peers.statusOf(2).stopped).toBe(isStopped);
  });
});

describe("Peers.liveIncarnation (the ID of a peer's current data directory)", () => {
  it.each([
    ["returns the new ID of a node that was wiped and restarted", [900, 100], null, "b1"],
    ["returns null if the peer has not responded recently", [900], null, null],
    [
      "keeps returning a briefly silent member's ID, even if a second process claims the same node ID",
      [900, 100],
      "b0",
      "b0",
    ],
    [
      "switches to a second process with the same node ID once the member has been silent for a long time",
      [5_000, 100],
      "b0",
      "b1",
    ],
  ])("%s", (_, contactAgesMs, memberIncarnation, expected) => {
    const connections = contactAgesMs.map((ms, i) =>
      connectionOf(4, "10.0.0.4", { incarnation: `b${i}` }, NOW_MS - ms),
    );
    const { peers } = setUp(
      connections,
      memberIncarnation === null ? [] : [{ id: 4, incarnation: memberIncarnation }],
    );
    expect(peers.liveIncarnation(4, NOW_MS)).toBe(expected);
  });
});

describe("peerReports", () => {
  const { members } = leaderOfThree.configuration;
  const address = { host: "10.0.0.2", port: 7_402 };

  it("lists two processes with the same node ID as separate peers", () => {
    const connections = [
      connectionOf(2, "10.0.0.2", { incarnation: "2b" }, 9_500),
      connectionOf(3, "10.0.0.3", {}, 9_990),
    ];
    const { peers, reportDeps } = setUp(connections, members);
    peers.handleHello(helloOf({ id: 2 }), address, 1_000);
    expect(peerReports(reportDeps, leaderOfThree)).toMatchObject([
      { id: 2, incarnation: "2a", member: true, lastContactMs: 9_000 },
      { id: 2, incarnation: "2b", member: false, lastContactMs: 500 },
      { id: 3, incarnation: "3a", member: true, lastContactMs: 10 },
    ]);
  });

  it("reports the same address for a peer on the local machine, whether or not the peer connected over loopback", () => {
    const loopback = { host: "127.0.0.1", port: 7_402 };
    for (const connectedAddress of [loopback, address]) {
      const { peers, reportDeps } = setUp([], members);
      peers.handleHello(helloOf({ id: 2, addresses: [address, loopback] }), connectedAddress, 0);
      expect(peerReports(reportDeps, leaderOfThree)[0]).toMatchObject({ id: 2, address });
    }
  });

  it.each([
    ["127.0.0.1", "10.0.0.1"],
    ["10.0.0.2", "10.0.0.2"],
  ])(
    "shows a peer's last known network address after a restart (saved: %s, shown: %s)",
    (remembered, host) => {
      const { reportDeps } = setUp([], members, remembered);
      expect(peerReports(reportDeps, leaderOfThree)[0]).toMatchObject({ id: 2, address: { host } });
    },
  );
});
