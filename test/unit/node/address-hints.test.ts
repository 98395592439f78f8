/** Tests which addresses a node passes on, and which hints it dials. */

import { describe, expect, it } from "vitest";
import { formatAddress } from "../../../src/base/hosts.ts";
import { AddressHints, type AddressHintsDependencies } from "../../../src/node/address-hints.ts";
import type { NodeConnection } from "../../../src/network/transport/types.ts";
import { helloOf } from "../../support/node/bootstrap-fixture.ts";
import { stub } from "../../support/stub.ts";

const NOW_MS = 10_000;
const LOCAL_HOSTS = ["10.0.0.1", "127.0.0.1"];

/** Returns a connection to node `id`, which was reached at `host` and advertises `advertised`. */
function connectionOf(
  id: number,
  host = `10.0.0.${id}`,
  advertised = [host],
  clusterId: string | null = null,
  observedPort = 7_400 + id,
) {
  const port = 7_400 + id;
  const addresses = advertised.map((other) => ({ host: other, port }));
  const hello = helloOf({ id, bootId: `boot ${id}`, addresses, clusterId: clusterId });
  const remote = { kind: "node", identity: hello, hello, address: { host, port: observedPort } };
  return {
    remote,
    hasSecretKey: false,
    rttMs: 0.2,
    lastContactMs: NOW_MS,
    unansweredSinceMs: Infinity,
  } as NodeConnection;
}

/** Creates the `AddressHints` of node 1, which runs on 10.0.0.1. */
function setUp(
  connections: readonly NodeConnection[],
  clusterId: string | null = null,
  machineHosts = LOCAL_HOSTS,
) {
  const dialed: string[] = [];
  let sent: Record<number, string[]> = {};
  const hints = new AddressHints(
    stub<AddressHintsDependencies>({
      bootId: "boot 1",
      localHosts: () => LOCAL_HOSTS,
      machineHosts: () => machineHosts,
      socket: { address: { host: "0.0.0.0", port: 7_401 } },
      directory: { clusterId },
      endpoint: {
        nodes: () => connections,
        dial: (address) => void dialed.push(formatAddress(address)),
        send: ({ remote }, frame) => {
          if (remote.kind === "node" && frame.type === "addressHints")
            sent[remote.identity.id] = frame.hints.map(({ address }) => formatAddress(address));
        },
      },
    }),
  );
  /** Returns the hints that each node is sent. */
  const share = (isRepeatDue = false): Record<number, string[]> => {
    sent = {};
    hints.maybeShare(isRepeatDue, NOW_MS);
    return sent;
  };
  return { hints, share, dialed };
}

describe("AddressHints.maybeShare", () => {
  it("lists the external addresses of a machine that has several, and every later change", () => {
    const machineHosts = ["10.0.0.1", "127.0.0.1", "172.17.0.1"];
    const { share } = setUp([connectionOf(2)], null, machineHosts);
    expect(share()).toEqual({});
    machineHosts.unshift("10.0.0.101");
    expect(share()).toEqual({ 2: ["10.0.0.101:7401", "10.0.0.1:7401"] });
    expect(share()).toEqual({});
    machineHosts.shift();
    expect(share()).toEqual({ 2: ["10.0.0.1:7401"] });
  });

  it("sends hints after a change, and otherwise only if a repeat is due", () => {
    const connections = [connectionOf(2), connectionOf(3)];
    const { share } = setUp(connections);
    expect(share()).toEqual({ 2: ["10.0.0.3:7403"], 3: ["10.0.0.2:7402"] });
    expect(share()).toEqual({});
    expect(share(true)).toEqual({ 2: ["10.0.0.3:7403"], 3: ["10.0.0.2:7402"] });
    connections[1] = connectionOf(3, "10.0.0.33");
    expect(share()).toEqual({ 2: ["10.0.0.33:7403"], 3: ["10.0.0.2:7402"] });
  });

  it("gives a loopback address only to nodes on this machine", () => {
    const listensOnAll = connectionOf(2, "127.0.0.1", LOCAL_HOSTS);
    const listensOnLoopback = connectionOf(3, "127.0.0.1");
    const { share } = setUp([listensOnAll, listensOnLoopback, connectionOf(4)]);
    expect(share()).toEqual({
      2: ["127.0.0.1:7403", "10.0.0.4:7404"],
      3: ["127.0.0.1:7402", "10.0.0.1:7402", "10.0.0.4:7404"],
      4: ["10.0.0.1:7402"],
    });
  });

  it("gives no loopback address to a remote node that a proxy makes appear local", () => {
    const proxied = [2, 3].map((id) =>
      connectionOf(id, "127.0.0.1", [`192.168.1.${id}`, "127.0.0.1"], null, 50_000 + id),
    );
    expect(setUp(proxied).share()).toEqual({ 2: ["192.168.1.3:7403"], 3: ["192.168.1.2:7402"] });
  });

  it.each([
    ["is nearest to the receiver's", ["192.0.2.77", "192.168.1.2"], ["192.168.1.3"]],
    [
      "is not also the receiver's",
      ["10.0.2.15", "10.0.2.2", "192.168.1.2"],
      ["10.0.2.15", "192.168.1.3"],
    ],
    ["is not on a container bridge", ["192.168.1.2", "127.0.0.1", "172.17.0.1"], ["172.17.0.2"]],
    ["both have if they share a machine", ["192.168.1.2"], ["192.168.1.2"]],
  ])("adds the declared address that %s", (_, subject, receiver) => {
    const behindNat = [
      connectionOf(2, "192.0.2.9", subject),
      connectionOf(3, "192.0.2.9", receiver),
    ];
    expect(setUp(behindNat).share()[3]).toEqual(["192.0.2.9:7402", "192.168.1.2:7402"]);
  });

  it("does not introduce the nodes of different clusters to each other", () => {
    const [ours, theirs] = [
      connectionOf(2, undefined, undefined, "a"),
      connectionOf(3, undefined, undefined, "b"),
    ];
    const connections = [ours, theirs, connectionOf(4)];
    expect(setUp(connections, "a").share()).toEqual({ 2: ["10.0.0.4:7404"], 4: ["10.0.0.2:7402"] });
    expect(setUp(connections).share()).toEqual({});
  });

  it("introduces the members of one cluster even if this node has been wiped", () => {
    const members = [2, 3].map((id) => connectionOf(id, undefined, undefined, "a"));
    expect(setUp(members).share()).toEqual({ 2: ["10.0.0.3:7403"], 3: ["10.0.0.2:7402"] });
  });

  it("does not introduce two processes that have the same ID", () => {
    expect(setUp([connectionOf(2), connectionOf(2, "10.0.0.22")]).share()).toEqual({});
  });

  it("names a node on this machine by the address that is nearest to the receiver", () => {
    const local = connectionOf(2, "127.0.0.1", ["10.0.2.15", ...LOCAL_HOSTS]);
    expect(setUp([local, connectionOf(3)]).share()[3]).toEqual(["10.0.0.1:7402"]);
  });
});

describe("AddressHints.handleHints", () => {
  const hintOf = (id: number, host = `10.0.0.${id}`) => ({
    bootId: `boot ${id}`,
    address: { host, port: 7_400 + id },
  });

  it("dials neither this process nor one that responds already", () => {
    const silent = { ...connectionOf(4), unansweredSinceMs: 0 };
    const { hints, dialed } = setUp([connectionOf(2), connectionOf(3), silent]);
    hints.handleHints(
      [1, 3, 4, 5].map((id) => hintOf(id)),
      hintOf(2).address,
      NOW_MS,
    );
    expect(dialed).toEqual(["10.0.0.4:7404", "10.0.0.5:7405"]);
  });

  it("dials a loopback address only if the hint comes from this machine", () => {
    const { hints, dialed } = setUp([]);
    hints.handleHints([hintOf(3, "127.0.0.1")], hintOf(2).address, NOW_MS);
    hints.handleHints([hintOf(4, "127.0.0.1")], hintOf(2, "10.0.0.1").address, NOW_MS);
    expect(dialed).toEqual(["127.0.0.1:7404"]);
  });
});
