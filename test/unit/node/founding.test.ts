/** What a node makes of those that it meets, and of a configuration that a member shows it. */

import { expect, it } from "vitest";
import type { DiscoveredNode } from "../../../src/discovery/discovered-nodes.ts";
import { createBootstrapRecord } from "../../../src/node/bootstrap/bootstrap-record.ts";
import { BootstrapState } from "../../../src/node/bootstrap/bootstrap-state.ts";
import {
  Bootstrapper,
  type BootstrapperDependencies,
} from "../../../src/node/bootstrap/bootstrapper.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import type { NodeHello } from "../../../src/protocol/hello.ts";
import type { Configuration } from "../../../src/raft/types.ts";
import { keyTagOf, unauthenticatedKey } from "../../../src/transport/key.ts";
import { beaconOf } from "../../support/discovery/discovery-fixture.ts";
import { CLUSTER, helloOf } from "../../support/node/bootstrap-fixture.ts";
import { stub } from "../../support/stub.ts";

const KEY = unauthenticatedKey(CLUSTER);
const FOUNDERS = [1, 2, 3].map((id) => ({ id, incarnation: `${id}a` }));
const RECORD = createBootstrapRecord(CLUSTER, FOUNDERS);

function configuration(index: number, ids: readonly number[]): Configuration {
  return { index, members: ids.map((id) => ({ id, incarnation: `${id}a`, role: "voter" })) };
}

/** A node, and what it does. `own`: as a member of cluster A. */
function setUp(id: number, own: Configuration | null = null, incarnation = `${id}a`) {
  const done: string[] = [];
  const met: NodeHello[] = [];
  const member = own !== null;
  const who = { cluster: CLUSTER, id, incarnation, initialVoters: [1, 2, 3] };
  const formation = new BootstrapState({
    ...who,
    record: member ? RECORD : null,
    isMember: member,
  });
  const identity = { bootstrapRecord: null, createdAtMs: 0, member, successors: [] };
  const core = { configuration: own ?? configuration(0, []), reportRemoved: () => {} };
  const deps = stub<BootstrapperDependencies>({
    options: { key: KEY, timings: DEFAULT_TIMINGS },
    self: who,
    clock: { monotonicMs: () => 0, wallMs: () => 5_000 },
    bootstrapState: formation,
    directory: {
      clusterId: "A",
      identity,
      writeBootstrapRecord: (founding: object, createdAtMs: number) =>
        void Object.assign(identity, { bootstrapRecord: founding, createdAtMs }),
      becomeMember: () => {},
    },
    endpoint: {
      nodes: () => met.map((hello) => ({ remote: { kind: "node", hello } })),
      helloChanged: () => void done.push("hello"),
    },
    peers: {
      known: new Map(),
      localAddress: () => ({ host: "10.0.0.4", port: 7_404 }),
      nameOf: (of: number) => ({ id: of, userHost: null }),
    },
    core: () => (member ? core : undefined),
    emit: ({ type }: { type: string }) => void done.push(type),
  });
  const founding = new Bootstrapper(deps);
  const show = (clusterId: string, shown: Configuration) => {
    const hello = helloOf({
      id: 1,
      clusterId,
      bootstrapRecord: RECORD,
      isMember: true,
      createdAtMs: 42,
    });
    return founding.handleMembershipNotice(hello, {
      type: "membershipNotice",
      clusterId,
      term: 1,
      configuration: shown,
    });
  };
  const hear = (hello: NodeHello) => {
    met.splice(0, Infinity, ...met.filter(({ bootId }) => bootId !== hello.bootId), hello);
    founding.handleHello(hello);
  };
  const look = (...heard: readonly DiscoveredNode[]) =>
    founding.diagnose({
      interfaces: [],
      methods: [],
      discovered: heard,
      multicastBlocked: [],
      problems: [],
    });
  return { founding, formation, identity, core, done, met, hear, show, look };
}

it("whoever falls silent is told to the others at once: they sign with nobody who has met two of one id", () => {
  const { founding, formation, done, met, hear } = setUp(1);
  const both = [2, 3].map((id) => helloOf({ id }));
  for (const goes of [() => founding.advance(), () => hear(both[0]!)]) {
    both.forEach(hear);
    done.length = met.length = 0;
    goes();
    expect(formation.hellos.length).toBeLessThan(2);
    expect(done).toEqual(["hello"]);
  }
});

it("a founder is said to be met, also where all have signed before this node looks around", () => {
  const { done, hear } = setUp(1);
  for (const record of [null, RECORD])
    for (const id of [2, 3])
      hear(helloOf({ id, bootstrapRecord: record, connectedMembers: FOUNDERS.slice(0, 1) }));
  expect(done.filter((what) => what !== "hello")).toEqual([
    "peer connected",
    "peer connected",
    "bootstrapped",
  ]);
});

it("a configuration of one cluster does not hide that of another, which lets this node in", () => {
  const { identity, show } = setUp(4);
  show("A", configuration(50, [1, 2, 3]));
  show("B", configuration(7, [1, 2, 3]));
  expect(show("B", configuration(3, [1, 2, 3, 4]))).toBeNull();
  expect(show("B", configuration(8, [1, 2, 3, 4]))).toEqual(RECORD);
  expect(identity.createdAtMs).toBe(42);
});

it("a cluster lives from when one of its nodes that are here has known a leader", () => {
  const { hear, show, look } = setUp(2, null, "2b");
  const hears = (bootId: string, leader: number | null): string | undefined => {
    const state = { type: "member", term: 1, leader } as const;
    const beacon = beaconOf(1, { keyTag: keyTagOf(KEY), clusterId: "A", bootId, state });
    return look({ beacon, address: { host: "10.0.0.1", port: 7_401 }, receivedMs: 0 })[0]?.type;
  };
  hear(helloOf({ id: 1, clusterId: "A", bootstrapRecord: RECORD, isMember: true }));
  const before = hears("1a.1", 1);
  show("A", configuration(5, [1, 2, 3]));
  const told = [
    before,
    hears("1a.1", null),
    hears("gone", 1),
    hears("1a.1", 1),
    hears("1a.1", null),
  ];
  const older = "older cluster";
  expect(told).toEqual([older, older, older, "data mismatch", "data mismatch"]);
});

it("a removal is over when the log names this node again, and a second one is told", () => {
  const { show, look, core } = setUp(4, configuration(0, [1, 2, 3, 4]));
  const removed = { type: "non-member", id: 4, members: [1, 2, 3] };
  show("A", configuration(5, [1, 2, 3]));
  expect(look()).toEqual([removed]);
  core.configuration = configuration(6, [1, 2, 3, 4]);
  expect(look()).toEqual([]);
  show("A", configuration(7, [1, 2, 3]));
  expect(look()).toEqual([removed]);
});
