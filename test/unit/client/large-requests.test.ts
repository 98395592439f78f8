/** Tests that the client does not retransmit a large request that it is still uploading. */

import { describe, expect, it } from "vitest";
import { createClientWithEntry } from "../../support/client/connect-client.ts";

const LARGE_ENTRY = new Uint8Array(300_000);

/**
 * Sends a large entry to a leader that never responds to appends. Returns the times, in
 * milliseconds after the call, at which the attempts arrive.
 *
 * @param uploadMs - The time for which the client is still uploading the request.
 * @param responsiveMs - The time after which the client receives nothing more from the leader.
 */
async function largeRequestAttemptTimes(
  uploadMs: number,
  responsiveMs: number,
): Promise<readonly number[]> {
  const { cluster, client } = await createClientWithEntry("first");
  const startMs = cluster.time.nowMs;
  const elapsedMs = (): number => cluster.time.nowMs - startMs;
  const sent: number[] = [];
  cluster.intercept("append", () => {
    sent.push(elapsedMs());
    return "drop";
  });
  cluster.isSending = () => elapsedMs() < uploadMs;
  void client.send(LARGE_ENTRY, { timeoutMs: 60_000 }).catch(() => undefined);
  while (elapsedMs() < 8_000) {
    if (elapsedMs() >= responsiveMs) cluster.node(1).reachesClient = false;
    else
      for (const connection of cluster.connections)
        Object.assign(connection, { lastContactMs: cluster.time.nowMs });
    await cluster.time.run(200);
  }
  return sent;
}

describe("RaftClient.send with a large entry", () => {
  it("does not retransmit while the request is still being uploaded to a responsive node", async () => {
    expect(await largeRequestAttemptTimes(Infinity, Infinity)).toHaveLength(1);
  });

  it("keeps uploading directly to the leader if the leader is only briefly unresponsive", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    await cluster.time.run(60);
    const before = cluster.requests.length;
    cluster.isSending = () => true;
    cluster.node(1).receivesFromClient = false;
    void client.send(LARGE_ENTRY).catch(() => undefined);
    await cluster.time.run(900);
    expect(cluster.requests.slice(before).filter(({ hops }) => hops > 0)).toEqual([]);
  });

  it("starts the retransmission timeout only when the upload has finished", async () => {
    const [, second] = await largeRequestAttemptTimes(5_000, Infinity);
    expect(second).toBeGreaterThan(5_200);
  });

  it("retransmits during the upload if the node stops responding", async () => {
    expect((await largeRequestAttemptTimes(Infinity, 0)).length).toBeGreaterThan(1);
  });
});
