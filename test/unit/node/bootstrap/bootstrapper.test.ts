/** Tests how a node reacts to the hellos of its peers and to membership notices. */

import { describe, expect, it } from "vitest";
import type { DiscoveredNode } from "../../../../src/network/discovery/discovered-nodes.ts";
import { createBootstrapRecord } from "../../../../src/node/bootstrap/bootstrap-record.ts";
import { BootstrapState } from "../../../../src/node/bootstrap/bootstrap-state.ts";
import {
  Bootstrapper,
  type BootstrapperDependencies,
} from "../../../../src/node/bootstrap/bootstrapper.ts";
import { DEFAULT_TIMINGS } from "../../../../src/node/types.ts";
import type { NodeHello } from "../../../../src/formats/hello.ts";
import type { Configuration } from "../../../../src/raft/types.ts";
import { keyTagOf, unauthenticatedKey } from "../../../../src/network/transport/key.ts";
import { beaconOf } from "../../../support/discovery/discovery-fixture.ts";
import { CLUSTER, helloOf } from "../../../support/node/bootstrap-fixture.ts";
import { stub } from "../../../support/stub.ts";

const KEY = unauthenticatedKey(CLUSTER);
const INITIAL_MEMBERS = [1, 2, 3].map((id) => ({ id, incarnation: `${id}a` }));
const RECORD = createBootstrapRecord(CLUSTER, INITIAL_MEMBERS);

function configuration(index: number, ids: readonly number[]): Configuration {
  return { index, members: ids.map((id) => ({ id, incarnation: `${id}a`, role: "voter" })) };
}

/**
 * Creates a `Bootstrapper` with fake dependencies.
 *
 * @param localConfiguration - The configuration in the node's log if the node is a member of
 *   cluster A, or null if it is not a member.
 */
function setUp(
  id: number,
  localConfiguration: Configuration | null = null,
  incarnation = `${id}a`,
  { initialVoters = [1, 2, 3], loopbackOnly = false, isIdentified = true } = {},
) {
  /** The types of the emitted events, with "hello" for each change of the node's own hello. */
  const events: string[] = [];
  /** The latest hello of each connected peer. */
  const connected: NodeHello[] = [];
  const hasJoined = localConfiguration !== null;
  const self = { cluster: CLUSTER, id, incarnation, initialVoters };
  const bootstrapState = new BootstrapState({
    ...self,
    record: hasJoined ? RECORD : null,
    hasJoined,
    group: { isIdentified, account: "ana" },
  });
  const identity = { bootstrapRecord: null, createdAtMs: 0, member: hasJoined, successors: [] };
  const core = {
    configuration: localConfiguration ?? configuration(0, []),
    reportRemoved: () => {},
    isAbstaining: false,
    setAbstaining: (isAbstaining: boolean) => void (core.isAbstaining = isAbstaining),
  };
  /** The clock, and the start of the current iteration. Every peer last responded at time 0. */
  const time = { nowMs: 0, iterationMs: 0 };
  const deps = stub<BootstrapperDependencies>({
    options: { key: KEY, timings: DEFAULT_TIMINGS, loopbackOnly },
    self,
    clock: { monotonicMs: () => time.nowMs, wallMs: () => 5_000 },
    bootstrapState,
    directory: {
      clusterId: "A",
      identity,
      writeBootstrapRecord: (bootstrapRecord: object, createdAtMs: number) =>
        void Object.assign(identity, { bootstrapRecord, createdAtMs }),
      becomeMember: () => {},
      rememberKey: () => {},
      rememberedAddresses: () => [],
    },
    endpoint: {
      nodes: () => connected.map((hello) => ({ remote: { kind: "node", hello } })),
      helloChanged: () => void events.push("hello"),
    },
    peers: {
      rememberAddresses: () => {},
      known: new Map(),
      connectionTo: () => ({ lastContactMs: 0 }),
      reachableHosts: () => ["10.0.0.4"],
      addressOf: () => ({ host: "10.0.0.1", port: 7_401 }),
      nameOf: (peerId: number) => ({ id: peerId, userHost: null }),
    },
    core: () => (hasJoined ? core : undefined),
    emit: ({ type }: { type: string }) => void events.push(type),
  });
  const bootstrapper = new Bootstrapper(deps);
  const receiveNotice = (clusterId: string, committed: Configuration) => {
    const hello = helloOf({
      id: 1,
      clusterId,
      bootstrapRecord: RECORD,
      hasJoined: true,
      createdAtMs: 42,
    });
    return bootstrapper.handleMembershipNotice(hello, {
      type: "membershipNotice",
      clusterId,
      term: 1,
      configuration: committed,
    });
  };
  const receiveHello = (hello: NodeHello) => {
    connected.splice(
      0,
      Infinity,
      ...connected.filter(({ bootId }) => bootId !== hello.bootId),
      hello,
    );
    bootstrapper.handleHello(hello);
  };
  const diagnose = (...discovered: readonly DiscoveredNode[]) =>
    bootstrapper.diagnose(
      {
        interfaces: [],
        methods: [],
        discovered,
        multicastBlocked: [],
        resolved: [],
        problems: [],
        otherFamilyPeer: null,
      },
      time.iterationMs,
    );
  return {
    bootstrapper,
    bootstrapState,
    identity,
    core,
    time,
    events,
    connected,
    receiveHello,
    receiveNotice,
    diagnose,
  };
}

describe("Bootstrapper", () => {
  it("lets a sole voter listen for 300 ms, however long its start has taken", () => {
    const { bootstrapper, time, diagnose } = setUp(1, null, "1a", { initialVoters: [1] });
    expect(bootstrapper.start()).toBeNull();
    time.nowMs = time.iterationMs = 1_000;
    diagnose();
    time.nowMs = 1_299;
    expect(bootstrapper.advance()).toBeNull();
    time.nowMs = 1_300;
    expect(bootstrapper.advance()).not.toBeNull();
  });

  it("delays neither a sole voter on loopback nor one of several voters", () => {
    const sole = setUp(1, null, "1a", { initialVoters: [1], loopbackOnly: true });
    expect(sole.bootstrapper.start()).not.toBeNull();
    const { bootstrapState, receiveHello } = setUp(1);
    for (const id of [2, 3]) receiveHello(helloOf({ id, connectedMembers: INITIAL_MEMBERS }));
    expect(bootstrapState.record).toEqual(RECORD);
  });

  it("tells the other nodes immediately when this node loses its connection to a peer", () => {
    const { bootstrapper, bootstrapState, events, connected, receiveHello } = setUp(1);
    const peers = [2, 3].map((id) => helloOf({ id }));
    for (const trigger of [() => bootstrapper.advance(), () => receiveHello(peers[0]!)]) {
      peers.forEach(receiveHello);
      events.length = connected.length = 0;
      trigger();
      expect(bootstrapState.hellos.length).toBeLessThan(2);
      expect(events).toEqual(["hello"]);
    }
  });

  it("abstains if the voters are silent, but not if only its own process was paused", () => {
    const { identity, core, time, diagnose } = setUp(1, configuration(1, [1, 2, 3]));
    Object.assign(identity, { bootstrapRecord: RECORD });
    const abstentions = [100, 3_000].map((iterationMs) => {
      Object.assign(time, { iterationMs, nowMs: 3_000 });
      diagnose();
      return core.isAbstaining;
    });
    expect(abstentions).toEqual([false, true]);
  });

  it("emits 'peer connected' before 'bootstrapped', even if both happen at once", () => {
    const { events, receiveHello } = setUp(1);
    for (const record of [null, RECORD])
      for (const id of [2, 3])
        receiveHello(
          helloOf({ id, bootstrapRecord: record, connectedMembers: INITIAL_MEMBERS.slice(0, 1) }),
        );
    expect(events.filter((event) => event !== "hello")).toEqual([
      "peer connected",
      "peer connected",
      "bootstrapped",
    ]);
  });

  it("lets a new node join a cluster, even if an unrelated cluster has sent a configuration with a higher index", () => {
    const { identity, receiveNotice } = setUp(4);
    receiveNotice("A", configuration(50, [1, 2, 3]));
    receiveNotice("B", configuration(7, [1, 2, 3]));
    expect(receiveNotice("B", configuration(3, [1, 2, 3, 4]))).toBeNull();
    expect(receiveNotice("B", configuration(8, [1, 2, 3, 4]))).toEqual(RECORD);
    expect(identity.createdAtMs).toBe(42);
  });

  it("tells a wiped node that its data is missing only once the cluster is known to have a leader", () => {
    const { receiveHello, receiveNotice, diagnose } = setUp(2, null, "2b");
    const diagnoseBeacon = (bootId: string, leader: number | null): string | undefined => {
      const state = { type: "member", term: 1, leader } as const;
      const beacon = beaconOf(1, { keyTag: keyTagOf(KEY), clusterId: "A", bootId, state });
      return diagnose({ beacon, address: { host: "10.0.0.1", port: 7_401 }, receivedMs: 0 })[0]
        ?.type;
    };
    receiveHello(helloOf({ id: 1, clusterId: "A", bootstrapRecord: RECORD, hasJoined: true }));
    const before = diagnoseBeacon("1a.1", 1);
    receiveNotice("A", configuration(5, [1, 2, 3]));
    const types = [
      before,
      diagnoseBeacon("1a.1", null),
      diagnoseBeacon("gone", 1),
      diagnoseBeacon("1a.1", 1),
      diagnoseBeacon("1a.1", null),
    ];
    const older = "older cluster";
    expect(types).toEqual([older, older, older, "data mismatch", "data mismatch"]);
  });

  it("reports a node as a non-member every time it is removed from the cluster", () => {
    const { receiveNotice, diagnose, core } = setUp(4, configuration(0, [1, 2, 3, 4]));
    const removed = { type: "non-member", ids: [4], members: [1, 2, 3], wasRemoved: true };
    receiveNotice("A", configuration(5, [1, 2, 3]));
    expect(diagnose()).toEqual([removed]);
    core.configuration = configuration(6, [1, 2, 3, 4]);
    expect(diagnose()).toEqual([]);
    receiveNotice("A", configuration(7, [1, 2, 3]));
    expect(diagnose()).toEqual([removed]);
  });
});

describe("a node that needs consent for other accounts", () => {
  it("waits for the unseen node of an offered record before it relies on its own user's peer", () => {
    const { bootstrapper, bootstrapState, time, receiveHello } = setUp(1, null, "1a", {
      isIdentified: false,
    });
    time.nowMs = 60_000;
    receiveHello(helloOf({ id: 2, bootstrapRecord: RECORD }));
    time.nowMs += 2_999;
    bootstrapper.advance();
    expect(bootstrapState.record).toBeNull();
    time.nowMs += 1;
    bootstrapper.advance();
    expect(bootstrapState.record).toEqual(RECORD);
  });
});
