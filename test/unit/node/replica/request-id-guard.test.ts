/**
 * Tests that a retry with a chosen request ID appends nothing after the table has evicted the ID.
 */

import { describe, expect, it } from "vitest";
import { parseRequestId } from "../../../../src/client/request-id.ts";
import { MAX_REQUEST_IDS_PER_SECOND } from "../../../../src/storage/state/evicted-requests.ts";
import { RequestIdGuard } from "../../../../src/node/replica/request-id-guard.ts";
import { encodePayloads } from "../../../../src/formats/record.ts";
import { createClient, expectFailure } from "../../../support/client/connect-client.ts";
import {
  type InterceptedCluster,
  MAX_SESSIONS,
} from "../../../support/client/intercepted-cluster.ts";
import { FakeLeader } from "../../../support/node/fake-leader.ts";
import { SMALL_LOG_LIMITS } from "../../../support/simulator/plan.ts";

const ORDER = { requestId: "order-17" };
const NEW_ORDER = { requestId: "order-18" };

/** Evicts all sessions, and starts a segment whose header lacks them. */
async function evictAll(cluster: InterceptedCluster): Promise<void> {
  await cluster.openSessions(2 * MAX_SESSIONS);
  for (let i = 0; i < 3; i++) await cluster.commit("-".repeat(SMALL_LOG_LIMITS.maxSegmentBytes));
}

/** Creates a cluster that has appended "paid" under `ORDER`, and has then evicted that ID. */
async function createEvicted(afterAppend?: (cluster: InterceptedCluster) => Promise<void>) {
  const { cluster, client } = await createClient(3, { limits: SMALL_LOG_LIMITS });
  const { index } = await cluster.settled(client.send("paid", ORDER));
  await afterAppend?.(cluster);
  await evictAll(cluster);
  expect(cluster.leader.log.state.summary.evictedUpTo).toBeGreaterThan(index);
  return { cluster, client, index };
}

async function restartAll(cluster: InterceptedCluster, clockJumpMs = 0): Promise<void> {
  await cluster.runFor(500);
  for (const machine of cluster.machines.values()) {
    machine.kill();
    machine.wallClockOffsetMs += clockJumpMs;
  }
  await cluster.runFor(100);
  await cluster.bootstrap(2);
}

async function trimAll(cluster: InterceptedCluster): Promise<void> {
  const index = await cluster.commit("last");
  await cluster.asOtherClient((client) => client.trim(index));
  await cluster.runFor(2_000);
  expect(cluster.leader.log.baseIndex).toBeGreaterThan(2 * MAX_SESSIONS);
}

describe("a chosen request ID that the session table has evicted", () => {
  it.each([
    ["on the same leader", async () => {}],
    ["after a change of leader", (cluster: InterceptedCluster) => cluster.elect(3)],
    ["after a restart of all nodes", restartAll],
    [
      "after a restart with clocks that are a day ahead",
      (cluster: InterceptedCluster) => restartAll(cluster, 86_400_000),
    ],
    [
      "after a restart, if the timestamps in the log jump",
      async (cluster: InterceptedCluster) => {
        await restartAll(cluster, 86_400_000);
        await evictAll(cluster);
        await restartAll(cluster);
      },
    ],
    [
      "after 29 s of other sessions and a restart",
      async (cluster: InterceptedCluster) => {
        while (cluster.nowMs < 28_000) {
          await cluster.openSessions(16);
          await cluster.runFor(500);
        }
        await restartAll(cluster);
      },
    ],
  ])("gets its original index %s, while a new ID is appended", async (_, disturb) => {
    const { cluster, client, index } = await createEvicted();
    await disturb(cluster);
    const retry = await cluster.settled(client.send("paid", ORDER));
    expect(retry).toMatchObject({ index, duplicate: true });
    expect((await cluster.settled(client.send("new", NEW_ORDER))).duplicate).toBe(false);
    expect(cluster.committed().filter((text) => text === "paid")).toHaveLength(1);
  });

  it("is rejected for different entries", async () => {
    const { cluster, client } = await createEvicted();
    const error = await expectFailure(cluster, client.send("other", ORDER));
    expect(error.code).toBe("REQUEST_ID_REUSED");
  });

  it("fails as expired on a new leader if its entry has been trimmed", async () => {
    const { cluster, client } = await createEvicted();
    await trimAll(cluster);
    await cluster.elect(3);
    const error = await expectFailure(cluster, client.send("paid", ORDER));
    expect([error.code, error.details]).toEqual(["REQUEST_ID_EXPIRED", { wasAppended: true }]);
    await cluster.settled(client.send("new", NEW_ORDER));
  });

  it.each([
    ["a restart", false],
    ["an installed snapshot", true],
  ])("makes only chosen IDs wait if a trim and %s hide it", async (_, isInstalled) => {
    const { cluster, client } = await createEvicted(async (started) => {
      if (isInstalled) started.machine(3).kill();
    });
    await trimAll(cluster);
    if (isInstalled) {
      cluster.machine(3).start();
      await cluster.runFor(3_000);
      await cluster.elect(3);
    } else await restartAll(cluster);
    // Even a call with a long timeout must not wait until the ID counts as new.
    const retry = client.send("paid", { ...ORDER, timeoutMs: 120_000 });
    const error = await expectFailure(cluster, retry);
    expect([error.code, error.isRetryable]).toEqual(["BUSY", true]);
    await cluster.settled(client.send("plain"));
    await cluster.runFor(40_000);
    await cluster.settled(client.send("new", NEW_ORDER));
    expect(cluster.committed()).toEqual(["last", "plain", "new"]);
  });

  it("delays no new ID after a restart if the trimmed entries are hours old", async () => {
    const { cluster, client } = await createEvicted();
    await trimAll(cluster);
    await restartAll(cluster, 7_200_000);
    expect((await cluster.settled(client.send("new", NEW_ORDER))).duplicate).toBe(false);
  });
});

describe("RequestIdGuard", () => {
  it("limits the rate of chosen IDs, but not of generated ones", () => {
    const guard = new RequestIdGuard(new FakeLeader().deps);
    const fields = { count: 1, ifLast: null, payloads: encodePayloads([new Uint8Array(1)]) };
    const requestOf = (id: string) =>
      ({ type: "append", ...fields, ...parseRequestId(id) }) as const;
    const chosen = requestOf("order-17");
    let admitted = 0;
    for (let i = 0; i < 2 * MAX_REQUEST_IDS_PER_SECOND; i++)
      if (guard.admit(chosen, 0) === null) admitted++;
    expect(admitted).toBe(MAX_REQUEST_IDS_PER_SECOND);
    expect(guard.admit(requestOf("9f2c81d07a6b5c4d-1-2s"), 0)).toBeNull();
    expect(guard.admit(chosen, 1)).toBeNull();
  });
});
