/** Tests which requests a node accepts from which machines. */

import { describe, expect, it, vi } from "vitest";
import type { Network } from "../../../src/base/hosts.ts";
import type { BootstrapRecord } from "../../../src/base/types.ts";
import { clusterIdOf } from "../../../src/formats/cluster-id.ts";
import type { NodeHello } from "../../../src/formats/hello.ts";
import type { Request } from "../../../src/formats/requests.ts";
import { FOREIGN_ADMIN_DETAIL, FOREIGN_MACHINE_DETAIL } from "../../../src/formats/responses.ts";
import type { Connection, NodeConnection } from "../../../src/network/transport/types.ts";
import { Gatekeeper, type GatekeeperDependencies } from "../../../src/node/gatekeeper.ts";
import { MemberContacts } from "../../../src/node/member-contacts.ts";
import {
  MemberMachines,
  type MemberMachinesDependencies,
} from "../../../src/node/member-machines.ts";
import { Peers, type PeersDependencies } from "../../../src/node/peers.ts";
import { bootstrapRecord, requests } from "../../support/fuzz/sample-frames.ts";
import { helloOf } from "../../support/node/bootstrap-fixture.ts";
import { stub } from "../../support/stub.ts";

const READ = requests.find(({ type }) => type === "read")!;
const TRANSFER: Request = { type: "transfer", term: 7, to: null };
const OUTSIDER = "10.0.0.11";

function clientAt(host: string, hasNodeKey = true): Connection {
  return { remote: { kind: "client", hasNodeKey, address: { host, port: 9 } } } as Connection;
}

function nodeAt(
  id: number,
  host = `10.0.0.${id}`,
  changes: Partial<NodeHello> = {},
): NodeConnection {
  const hello = helloOf({ id, ...changes });
  const remote = { kind: "node", identity: hello, hello, address: { host, port: 7_400 + id } };
  return {
    remote,
    hasSecretKey: false,
    rttMs: 0.2,
    lastContactMs: 0,
    unansweredSinceMs: Infinity,
  } as NodeConnection;
}

interface Options {
  /** The connected nodes. */
  readonly nodes?: readonly NodeConnection[];
  /** False if node 1 has no configuration yet. Otherwise the members are nodes 1 and 2. */
  readonly isMember?: boolean;
  /** The address of node 2 from before the last restart. */
  readonly rememberedHost?: string;
  /** The times of contact from before the last restart. */
  readonly contactTimes?: Map<number, number>;
  /** The networks of the machine's interfaces besides its bridge. */
  readonly networks?: readonly Network[];
  readonly auth?: "none" | "key";
  readonly isInsecure?: boolean;
  readonly record?: BootstrapRecord;
}

/** Creates the gatekeeper of node 1. Its machine has 10.0.0.1, and a bridge to containers. */
function setUp(options: Options = {}) {
  const { nodes = [], isMember = true, rememberedHost, auth = "none", record = null } = options;
  const { contactTimes = new Map<number, number>(), networks = [] } = options;
  const machine = { nowMs: 0, wallMs: 1e12, hosts: ["10.0.0.1", "127.0.0.1", "172.17.0.1"] };
  let cachedHosts = [...machine.hosts];
  const members = [1, 2].map((id) => ({ id, incarnation: `${id}a` }));
  const core = { configuration: { members } };
  const shared = {
    core: () => (isMember ? core : undefined),
    endpoint: {
      nodes: () => nodes,
      nodeConnection: (id: number) => nodes.find(({ remote }) => remote.identity.id === id),
    },
    directory: {
      identity: { bootstrapRecord: record },
      rememberSuccessorMember: () => {},
      rememberedAddress: (id: number) =>
        id === 2 && rememberedHost !== undefined ? { host: rememberedHost, port: 7_402 } : null,
      rememberedContact: (id: number) => contactTimes.get(id) ?? null,
      rememberContact: (id: number, atMs: number) => void contactTimes.set(id, atMs),
    },
  };
  const peers = new Peers(stub<PeersDependencies>(shared));
  for (const { remote } of nodes) peers.handleHello(remote.hello, remote.address, 0);
  const clock = { monotonicMs: () => machine.nowMs, wallMs: () => machine.wallMs };
  const machines = new MemberMachines(
    stub<MemberMachinesDependencies>({
      ...shared,
      peers,
      clock,
      contacts: new MemberContacts({ clock, peers, directory: shared.directory }),
      machineHosts: () => cachedHosts,
      localNetworks: () => [
        { address: "172.17.0.1", netmask: "255.255.0.0", isHostOnly: true },
        ...networks.map((network) => ({ ...network, isHostOnly: false })),
      ],
      forgetLocalHosts: () => void (cachedHosts = [...machine.hosts]),
    }),
  );
  const gatekeeper = new Gatekeeper(
    stub<GatekeeperDependencies>({
      options: { key: { auth, previous: null }, isInsecure: options.isInsecure ?? false },
      userHost: "ana@lab-a",
      machines,
      peers: { localAddress: () => ({ host: "10.0.0.1", port: 7_401 }) },
      directory: shared.directory,
    }),
  );
  /** Returns those of the hosts that may read. They may also administer the cluster. */
  const served = (...hosts: string[]): readonly string[] =>
    hosts.filter((host) => {
      const mayRead = gatekeeper.check(clientAt(host), READ) === null;
      expect(gatekeeper.isAdmin(clientAt(host))).toBe(mayRead);
      return mayRead;
    });
  /** Lets time pass in steps of a second. The nodes in `heard` keep sending. */
  const runFor = (minutes: number, heard: readonly NodeConnection[] = []): void => {
    for (let second = 0; second < minutes * 60; second++) {
      machine.nowMs += 1_000;
      machine.wallMs += 1_000;
      for (const node of heard) Object.assign(node, { lastContactMs: machine.nowMs - 1 });
      gatekeeper.tick();
    }
  };
  return { gatekeeper, machines, core, peers, machine, served, runFor };
}

describe("Gatekeeper without a cluster key", () => {
  it.each([true, false])(
    "accepts only appends, the status and the leader from another machine (node key: %s)",
    (hasNodeKey) => {
      const { gatekeeper } = setUp();
      const accepted = requests.filter(
        (request) => gatekeeper.check(clientAt(OUTSIDER, hasNodeKey), request) === null,
      );
      const types = new Set(accepted.map(({ type }) => type));
      expect([...types].toSorted()).toEqual(["append", "leader", "status"]);
    },
  );

  it("names a member's machine and the key, and marks only a refusal of data as temporary", () => {
    const { gatekeeper } = setUp();
    const text = expect.stringMatching(
      /run the command on lab-a \(10\.0\.0\.1\), or set up a cluster key\. .* from 10\.0\.0\.11, .*container/,
    );
    const [read, transfer] = [READ, TRANSFER].map((each) =>
      gatekeeper.check(clientAt(OUTSIDER), each),
    );
    expect(read).toMatchObject({ code: "forbidden", text, number: FOREIGN_MACHINE_DETAIL });
    expect(transfer).toMatchObject({ code: "forbidden", text, number: FOREIGN_ADMIN_DETAIL });
  });

  it("serves the data, but no administration, to every machine with --insecure", () => {
    const { gatekeeper } = setUp({ isInsecure: true });
    expect(gatekeeper.check(clientAt(OUTSIDER), READ)).toBeNull();
    expect(gatekeeper.check(clientAt(OUTSIDER), TRANSFER)).toMatchObject({ code: "forbidden" });
  });

  it.each([true, false])("serves only the cluster's own machines (member: %s)", (isMember) => {
    const nodes = [nodeAt(2, "10.0.0.2", { hasJoined: true }), nodeAt(5)];
    const own = ["127.0.0.1", "10.0.0.1", "10.0.0.2"];
    expect(setUp({ nodes, isMember }).served(...own, "10.0.0.5", OUTSIDER)).toEqual(own);
  });

  it("refuses the machine of a removed node, although that node claims to be a member", () => {
    const nodes = [2, 3].map((id) => nodeAt(id, `10.0.0.${id}`, { hasJoined: true }));
    expect(setUp({ nodes }).served("10.0.0.2", "10.0.0.3")).toEqual(["10.0.0.2"]);
  });

  it("refuses a machine from the moment at which its member is removed", () => {
    const { core, served } = setUp({ nodes: [nodeAt(2)] });
    expect(served("10.0.0.2")).toHaveLength(1);
    core.configuration = { members: core.configuration.members.slice(0, 1) };
    expect(served("10.0.0.2")).toEqual([]);
  });

  it.each([
    ["a member's machine", "10.0.0.2", false],
    ["another machine", OUTSIDER, false],
    ["another machine under --insecure", OUTSIDER, true],
  ])("examines the addresses only once for a series of calls from %s", (_, host, isInsecure) => {
    const { gatekeeper, machines, machine } = setUp({ nodes: [nodeAt(2)], isInsecure });
    const examine = vi.spyOn(machines, "includes");
    const append = requests.find(({ type }) => type === "append")!;
    for (let count = 0; count < 100; count++, machine.wallMs++)
      expect(gatekeeper.check(clientAt(host), append)).toBeNull();
    expect(examine).toHaveBeenCalledOnce();
  });

  it("serves every address of a member's machine, also while the member is not connected", () => {
    const { peers, served } = setUp({ rememberedHost: "10.0.0.22" });
    const hosts = ["10.0.0.22", "10.0.0.2", "192.168.56.2", "10.0.0.102", OUTSIDER];
    expect(served(...hosts)).toEqual(["10.0.0.22"]);
    const hello = helloOf({ id: 2, addresses: [{ host: "192.168.56.2", port: 7_402 }] });
    peers.handleHello(hello, { host: "10.0.0.2", port: 7_402 }, 0);
    expect(served(...hosts)).toEqual(["10.0.0.2", "192.168.56.2"]);
    peers.handleAddressHints(hello, [
      { bootId: hello.bootId, address: { host: "10.0.0.102", port: 7_402 } },
      { bootId: "another node", address: { host: OUTSIDER, port: 7_405 } },
    ]);
    peers.handleHello(hello, { host: "10.0.0.2", port: 7_402 }, 0);
    expect(served(...hosts)).toEqual(["10.0.0.2", "192.168.56.2", "10.0.0.102"]);
    peers.handleHello({ ...hello, bootId: "next" }, { host: "10.0.0.2", port: 7_402 }, 0);
    expect(served(...hosts)).toEqual(["10.0.0.2", "192.168.56.2"]);
  });

  it("refuses an address from the moment at which its member no longer reports it", () => {
    const node = nodeAt(2);
    const { peers, served } = setUp({ nodes: [node] });
    const { hello } = node.remote;
    peers.handleAddressHints(hello, [
      { bootId: hello.bootId, address: { host: OUTSIDER, port: 1 } },
    ]);
    expect(served(OUTSIDER)).toEqual([OUTSIDER]);
    peers.handleAddressHints(hello, []);
    expect(served(OUTSIDER)).toEqual([]);
  });

  it("ignores the hints of a node that only has a member's ID", () => {
    const { peers, served } = setUp({ nodes: [nodeAt(2)] });
    const other = helloOf({ id: 2, incarnation: "2b", bootId: "2b.1" });
    const address = { host: OUTSIDER, port: 7_402 };
    peers.handleHello(other, address, 0);
    peers.handleAddressHints(other, [{ bootId: other.bootId, address }]);
    expect(served(OUTSIDER)).toEqual([]);
  });

  it("serves a local container, unless its bridge is the network of the members", () => {
    const hosts = ["172.17.0.9", "172.18.0.9"];
    expect(setUp({ nodes: [nodeAt(2)] }).served(...hosts)).toEqual(["172.17.0.9"]);
    expect(setUp({ nodes: [nodeAt(2, "172.17.0.2")] }).served(...hosts)).toEqual([]);
  });

  it("takes no neighbor for a container if the network lies inside that of the bridge", () => {
    const servedBeside = (netmask: string) =>
      setUp({ networks: [{ address: "172.17.5.1", netmask }] }).served("172.17.0.9", "172.17.5.9");
    expect(servedBeside("255.255.255.0")).toEqual(["172.17.0.9"]);
    expect(servedBeside("255.255.0.0")).toEqual([]);
    expect(servedBeside("255.240.0.0")).toEqual(["172.17.0.9", "172.17.5.9"]);
  });

  it("serves a local container although a member is on such a network", () => {
    const networks = [{ address: "172.17.5.1", netmask: "255.255.255.0" }];
    const { served } = setUp({ nodes: [nodeAt(2, "172.17.5.2")], networks });
    expect(served("172.17.0.9", "172.17.5.2", "172.17.5.9")).toEqual(["172.17.0.9", "172.17.5.2"]);
  });

  it("looks for a new address of its own machine, but at most once a second", () => {
    const { machine, served } = setUp();
    machine.hosts.push("10.0.0.31");
    expect(served("10.0.0.31")).toHaveLength(1);
    machine.hosts.push("10.0.0.32");
    expect(served("10.0.0.32")).toHaveLength(0);
    machine.nowMs += 1_000;
    expect(served("10.0.0.32")).toHaveLength(1);
  });

  it("lets only a node of the replaced cluster read, so that it can compare the logs", () => {
    const replaced = { ...bootstrapRecord, predecessor: null };
    const predecessor = { ...bootstrapRecord.predecessor!, clusterId: clusterIdOf(replaced) };
    const { gatekeeper } = setUp({ record: { ...replaced, predecessor } });
    const old = nodeAt(3, OUTSIDER, { bootstrapRecord: replaced });
    expect(gatekeeper.check(old, READ)).toBeNull();
    expect(gatekeeper.check(old, { type: "sessions" })).not.toBeNull();
    expect(gatekeeper.check(nodeAt(3, OUTSIDER), READ)).not.toBeNull();
  });
});

describe("Gatekeeper without a cluster key, beside an absent member", () => {
  const HOST = "10.0.0.2";

  it("serves the machine of a member that keeps sending, without any request", () => {
    const nodes = [nodeAt(2)];
    const { served, runFor } = setUp({ nodes });
    runFor(90, nodes);
    runFor(29);
    expect(served(HOST)).toEqual([HOST]);
  });

  it("refuses its address after 30 minutes, says to start it, and serves it once it is heard", () => {
    const nodes = [nodeAt(2)];
    const { gatekeeper, machine, served, runFor } = setUp({ nodes });
    runFor(31);
    expect([served(HOST), served(HOST)]).toEqual([[], []]);
    const text = expect.stringMatching(/absent for over 30 minutes.* start node 2$/);
    expect(gatekeeper.check(clientAt(HOST), READ)).toMatchObject({ text });
    const absentMembers = () =>
      [HOST, OUTSIDER].map((host) => gatekeeper.absentMemberOf(clientAt(host)));
    expect(absentMembers()).toEqual([2, undefined]);
    Object.assign(nodes[0]!, { lastContactMs: machine.nowMs + 1 });
    expect(served(HOST)).toEqual([HOST]);
    expect(absentMembers()).toEqual([undefined, undefined]);
  });

  it("keeps serving a program there that sends ten requests a second", () => {
    const { gatekeeper, machine, served } = setUp({ nodes: [nodeAt(2)] });
    for (let count = 0; count < 31 * 600; count++) {
      machine.nowMs += 100;
      machine.wallMs += 100;
      if (count % 10 === 0) gatekeeper.tick();
      gatekeeper.check(clientAt(HOST), { type: "leader" });
    }
    expect(served(HOST)).toEqual([HOST]);
  });

  it("keeps serving a program there that sends any request every 29 minutes", () => {
    const { gatekeeper, served, runFor } = setUp({ nodes: [nodeAt(2)] });
    for (let count = 0; count < 4; count++) {
      runFor(29);
      gatekeeper.check(clientAt(HOST), { type: "leader" });
    }
    expect(served(HOST)).toEqual([HOST]);
  });

  it.each([
    ["missing", undefined],
    ["in the future", 2e12],
  ])("counts from its first start if the saved time is %s, and not from the next", (_, savedMs) => {
    const contactTimes = new Map(savedMs === undefined ? [] : [[2, savedMs]]);
    const start = (minutes: number) => {
      const node = setUp({ rememberedHost: HOST, contactTimes: new Map(contactTimes) });
      node.machine.wallMs += minutes * 60_000;
      return node;
    };
    setUp({ rememberedHost: HOST, contactTimes }).gatekeeper.tick();
    expect([start(29).served(HOST), start(31).served(HOST)]).toEqual([[HOST], []]);
  });

  it("counts the time for which its own machine has slept", () => {
    const nodes = [nodeAt(2)];
    const { gatekeeper, machine, served, runFor } = setUp({ nodes });
    runFor(1, nodes);
    Object.assign(nodes[0]!, { lastContactMs: machine.nowMs + 10 });
    Object.assign(machine, { nowMs: machine.nowMs + 20, wallMs: machine.wallMs + 86_400_000 });
    gatekeeper.tick();
    expect(served(HOST)).toEqual([]);
  });
});

describe("Gatekeeper with a cluster key", () => {
  it("lets the cluster key administer from any machine, and a client key only use the data", () => {
    const { gatekeeper } = setUp({ auth: "key" });
    expect(gatekeeper.check(clientAt(OUTSIDER), TRANSFER)).toBeNull();
    expect(gatekeeper.check(clientAt(OUTSIDER, false), READ)).toBeNull();
    expect(gatekeeper.check(clientAt("127.0.0.1", false), TRANSFER)).toMatchObject({
      code: "forbidden",
      text: "a client key only allows reading and writing data; this operation requires the cluster key (the raft.key that the nodes use)",
    });
  });
});
