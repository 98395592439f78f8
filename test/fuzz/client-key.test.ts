/** Sends requests of every type to a simulated cluster, as a hostile holder of the client key. */

import { describe, expect, it } from "vitest";
import { ignoreRaftError } from "../../src/client/errors.ts";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { RECORD_KIND, recordHeadersOf } from "../../src/formats/record.ts";
import { toClientKey } from "../../src/network/transport/key.ts";
import { outcomeOf } from "../support/etcd/simulated-etcd-fixture.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import { op, putRequest, txnRequest } from "../support/etcd/store-fixture.ts";
import { HostileRequests, type Observations } from "../support/fuzz/hostile-requests.ts";

const SEEDS = Array.from({ length: Number(process.env["RAFT_SEEDS"] ?? 3) }, (_, at) => at + 1);
const ROUNDS = 40;
const REQUESTS_PER_ROUND = 20;
/** The number of entries at the end of the log in which the attacker looks for sessions. */
const OBSERVED_ENTRIES = 12;

/** Returns what any client can learn from the status reports and the end of the log. */
function observe({ sim: { scenario } }: SimulatedKvFixture, bootIds: string[]): Observations {
  const { core, log } = scenario.replica(scenario.leader()?.id ?? 1);
  const records = Array.from({ length: OBSERVED_ENTRIES }, (_, at) => log.lastIndex - at)
    .flatMap((index) => (index > log.baseIndex ? (log.read(index, 0)?.bytes.slice() ?? []) : []))
    .map((record) => ({ header: recordHeadersOf(record)[0]! }))
    .filter(
      ({ header }) => header.kind === RECORD_KIND.command || header.kind === RECORD_KIND.chunk,
    );
  return {
    lastIndex: log.lastIndex,
    term: core.term,
    configurationIndex: core.configuration.index,
    bootIds,
    sessions: records.map(({ header: { clientId } }) => ({
      clientId,
      firstSequence: log.state.sessions.get(clientId)!.lastSequence + 1,
    })),
  };
}

/** Returns everything that a client key must not be able to change, as each process sees it. */
async function describeSettings({ sim, services, kv }: SimulatedKvFixture) {
  const { reports } = await sim.wait(sim.admin.status());
  const members = [...services.values()].map(({ api }) =>
    api.memberList({ linearizable: false }, DEFAULT_CALL),
  );
  return {
    nodes: reports
      .toSorted((a, b) => a.id - b.id)
      .map(({ id, bootId, term, configuration, retention, firstIndex, storeState }) => {
        return { id, bootId, term, configuration, retention, firstIndex, clear: storeState?.clear };
      }),
    quotaBytes: (await sim.wait(kv.quota())).quotaBytes,
    members: (await sim.wait(Promise.all(members))).map((list) => list.members),
  };
}

/** Returns the revision and the hash of the history on each service. */
function hashes({ sim, services }: SimulatedKvFixture): Promise<string[]> {
  const calls = [...services.values()].map(async ({ api }) => {
    const { header, hash } = await api.hashKv({ revision: 0 }, DEFAULT_CALL);
    return `${header.revision} ${hash}`;
  });
  return sim.wait(Promise.all(calls));
}

describe("a hostile holder of the client key", () => {
  it.each(SEEDS)("changes data and nothing else (seed %i)", { timeout: 600_000 }, async (seed) => {
    const fixture = await SimulatedKvFixture.withoutStore();
    await fixture.startServices();
    const { sim, services } = fixture;
    const { cluster } = sim.scenario;
    await sim.runFor(5_000);
    const before = await describeSettings(fixture);

    const { client } = await sim.connect({ key: toClientKey(cluster.key) });
    const rpc = client["rpc"];
    const random = cluster.randomStream(`hostile client ${seed}`);
    const bootIds = before.nodes.map(({ bootId }) => bootId);
    const requests = new HostileRequests(random, () => observe(fixture, bootIds));
    const sentTypes = new Set<string>();
    const outcomes = new Set<string>();
    const attack = async (): Promise<void> => {
      const request = requests.next();
      sentTypes.add(request.type);
      const node = 1 + Math.floor(3 * random());
      const response = await rpc.request(request, node, cluster.nowMs + 150).catch((error) => {
        ignoreRaftError(error);
        outcomes.add(`${request.type} ${error.code}`);
      });
      if (response !== undefined) outcomes.add(`${request.type} ok`);
    };
    for (let round = 0; round < ROUNDS; round++) {
      // The services have proposals and snapshots in flight, with which the attacker can interfere.
      const { api } = services.get(1 + (round % 3))!;
      const honest = [
        api.put(putRequest("honest", "x".repeat(1_500)), DEFAULT_CALL),
        api.txn(txnRequest([op.range("a", "z"), op.put("b")]), DEFAULT_CALL),
        api.leaseGrant({ id: 0n, ttl: 2 }, DEFAULT_CALL),
        ...(round % 4 === 0 ? [api.defragment({}, DEFAULT_CALL)] : []),
      ].map(outcomeOf);
      const attacks: Promise<void>[] = [];
      for (let count = 0; count < REQUESTS_PER_ROUND; count++) {
        attacks.push(attack());
        await sim.runFor(1);
      }
      await sim.wait(Promise.all([...honest, ...attacks]));
    }
    expect([...sentTypes].sort()).toEqual([...requests.types].sort());
    expect(outcomes).not.toContain("serviceAppend ok");
    expect([...outcomes]).toEqual(
      expect.arrayContaining(
        ["storeAppend", "store"].flatMap((type) =>
          ["ok", "PERMISSION_DENIED", "REJECTED"].map((outcome) => `${type} ${outcome}`),
        ),
      ),
    );

    // Revoke all leases, so that no expiry changes the revision from here on.
    await sim.runFor(2_000);
    for (const lease of (await sim.wait(services.get(1)!.api.leaseLeases({}, DEFAULT_CALL))).leases)
      await fixture.etcd.outcome(services.get(1)!.api.leaseRevoke(lease, DEFAULT_CALL));
    const events = [...services.values()].flatMap((service) => service.events);
    const stops = events.filter(({ type }) => type === "stopped" || type === "internal error");
    expect([stops, sim.scenario.exits]).toEqual([[], []]);
    expect(await describeSettings(fixture)).toEqual(before);
    for (const service of services.values()) {
      // If the attacker has appended in the service's session, the service's next write fails.
      await fixture.etcd.outcome(service.api.put(putRequest("after"), DEFAULT_CALL));
      await fixture.etcd.put(service, "after", "ok");
    }
    const [hash] = await hashes(fixture);
    expect(await hashes(fixture)).toEqual([hash, hash, hash]);

    // New services start from the latest snapshot, and replay the attacker's commands after it.
    await fixture.startServices();
    expect(await hashes(fixture)).toEqual([hash, hash, hash]);
    expect((await sim.wait(fixture.kv.get("after")))?.value).toBe("ok");
  });
});
