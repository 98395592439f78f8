/** What stands between a node and its cluster while that is founded, and after. */

import { expect, it } from "vitest";
import type { Diagnostic } from "../../../src/diagnostics/diagnostics.ts";
import type { DiscoveredNode } from "../../../src/discovery/discovered-nodes.ts";
import type { DiscoveryReport } from "../../../src/discovery/discovery.ts";
import {
  diagnoseBootstrap,
  diagnoseTimings,
} from "../../../src/node/bootstrap/bootstrap-diagnostics.ts";
import { createBootstrapRecord } from "../../../src/node/bootstrap/bootstrap-record.ts";
import { BootstrapState } from "../../../src/node/bootstrap/bootstrap-state.ts";
import { keyTagOf, unauthenticatedKey } from "../../../src/transport/key.ts";
import { beaconOf } from "../../support/discovery/discovery-fixture.ts";
import { CLUSTER, hear, helloOf } from "../../support/node/bootstrap-fixture.ts";

const KEY = unauthenticatedKey(CLUSTER);

const quiet: DiscoveryReport = {
  interfaces: ["10.0.0.7", "127.0.0.1"],
  methods: ["multicast"],
  discovered: [],
  multicastBlocked: [],
  problems: [],
};

function hears(...heard: readonly DiscoveredNode[]): DiscoveryReport {
  return { ...quiet, discovered: heard };
}

function heardFrom(host: string, parts: Parameters<typeof beaconOf>[1] = {}): DiscoveredNode {
  const beacon = beaconOf(2, { keyTag: keyTagOf(KEY), ...parts });
  return { beacon, address: { host, port: 7_402 }, receivedMs: 0 };
}

function formationOf(id: number): BootstrapState {
  const options = { cluster: CLUSTER, id, incarnation: `${id}a`, initialVoters: [1, 2, 3] };
  return new BootstrapState({ ...options, record: null, isMember: false });
}

function factsOf(
  formation: BootstrapState,
  discovery: DiscoveryReport,
  unmet: readonly DiscoveredNode[] = [],
): readonly Diagnostic[] {
  const around = { discovery, key: KEY, localHost: "10.0.0.7", cluster: null, unconnected: unmet };
  return diagnoseBootstrap(formation, around);
}

const unheard = { type: "undiscovered", ids: [2, 3], localHost: "10.0.0.7" };

it("a founder suspects a firewall only where nothing was measured", () => {
  const text = "no IPv4 address is known for nosuchhost (--peers)";
  expect(factsOf(formationOf(1), quiet)).toEqual([unheard]);
  expect(factsOf(formationOf(1), { ...quiet, problems: [text] })).toEqual([
    { type: "discovery failed", text },
  ]);
});

it("another machine that is heard is named, never this one, where the own multicast is dropped", () => {
  const tried = (...heard: readonly DiscoveredNode[]): unknown =>
    factsOf(formationOf(1), { ...hears(...heard), multicastBlocked: ["10.0.0.7"] });
  const own = [heardFrom("127.0.0.1"), heardFrom("10.0.0.7")];
  const deaf = { type: "multicast blocked", interface: "10.0.0.7" };
  expect(tried(...own)).toEqual([{ ...deaf, suggestedHost: null }]);
  expect(tried(...own, heardFrom("10.0.0.8"))).toEqual([{ ...deaf, suggestedHost: "10.0.0.8" }]);
});

it("who runs with other timings is named, and nobody else", () => {
  const { timings } = helloOf({ id: 1 });
  const hellos = [
    helloOf({ id: 2 }),
    { ...helloOf({ id: 3 }), timings: { ...timings, heartbeatMs: 500 } },
  ];
  expect(diagnoseTimings(hellos, timings)).toMatchObject([
    { type: "timing mismatch", peer: { id: 3 } },
  ]);
});

it("a founder that left before it had signed is waited for", () => {
  const founders = [1, 2, 3].map((id) => ({ id, incarnation: `${id}a` }));
  const formation = formationOf(1);
  hear(formation, helloOf({ id: 2, bootstrapRecord: createBootstrapRecord(CLUSTER, founders) }));
  expect(factsOf(formation, quiet)).toEqual([{ ...unheard, ids: [3] }]);
});

it("who is no founder is told so, but not beside a cluster that it hears", () => {
  const heard = heardFrom("10.0.0.8", { clusterId: "5f".repeat(16) });
  expect(factsOf(formationOf(5), quiet)).toEqual([
    { type: "not initial member", id: 5, initialVoters: [1, 2, 3] },
  ]);
  expect(factsOf(formationOf(5), hears(heard))).toEqual([]);
});

it("a member is told of another key where it meets nobody, or where another member has it", () => {
  const founders = [1, 2, 3].map((id) => ({ id, incarnation: `${id}a` }));
  const record = createBootstrapRecord(CLUSTER, founders);
  const options = { cluster: CLUSTER, id: 1, incarnation: "1a", initialVoters: [1, 2, 3] };
  const member = new BootstrapState({ ...options, record, isMember: true });
  const other = hears(heardFrom("10.0.0.8", { keyTag: 8 }));
  const fact = { type: "key mismatch", host: "10.0.0.8", cause: "different keys" };
  expect(factsOf(member, other)).toEqual([fact]);
  hear(member, helloOf({ id: 2, incarnation: "2a", bootstrapRecord: record, isMember: true }));
  expect(factsOf(member, other)).toEqual([]);
  expect(factsOf(member, other, other.discovered)).toEqual([fact]);
});

it("nobody is told to begin anew while a cluster of this name has another key", () => {
  const key = { keyTag: 8, auth: "key" } as const;
  const missing = { type: "key mismatch", host: "10.0.0.8", cause: "no local key" };
  expect(factsOf(formationOf(5), hears(heardFrom("10.0.0.8", key)))).toEqual([missing]);
  const founders = [1, 2, 3].map((id) => ({ id, incarnation: id === 1 ? "old" : `${id}a` }));
  const renewed = formationOf(1);
  const founding = createBootstrapRecord(CLUSTER, founders);
  hear(renewed, helloOf({ id: 2, incarnation: "2a", bootstrapRecord: founding, isMember: true }));
  const types = (parts: Parameters<typeof beaconOf>[1]): readonly string[] =>
    factsOf(renewed, hears(heardFrom("10.0.0.8", parts))).map(({ type }) => type);
  expect(types({ ...key, cluster: "g4" })).toContain("older cluster");
  expect(types(key)).toContain("key mismatch");
  expect(types(key)).not.toContain("older cluster");
});
