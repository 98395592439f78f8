/** Tests that the client does not retransmit a large request that it is still uploading. */

import { describe, expect, it } from "vitest";
import { createClientWithEntry } from "../../support/client/connect-client.ts";
import type { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";

const LARGE_ENTRY = new Uint8Array(300_000);

/**
 * Starts to send a large entry over a link on which the upload takes at least `uploadMs`. The
 * leader's confirmation never arrives.
 */
async function startUpload(uploadMs: number): Promise<InterceptedCluster> {
  const { cluster, client } = await createClientWithEntry("first");
  await cluster.runFor(100);
  cluster.requests.length = 0;
  cluster.confirmationDelayMs = 60_000;
  cluster.setClientLinks({ bytesPerMs: LARGE_ENTRY.length / uploadMs });
  client.send(LARGE_ENTRY, { timeoutMs: 60_000 }).catch(() => {});
  return cluster;
}

describe("RaftClient.send with a large entry", () => {
  it("does not retransmit while the request is still being uploaded to a responsive node", async () => {
    const cluster = await startUpload(10_000);
    await cluster.runFor(8_000);
    expect(cluster.requestsOf("append")).toHaveLength(1);
  });

  it("keeps uploading directly to the leader if the leader is only briefly unresponsive", async () => {
    const cluster = await startUpload(10_000);
    cluster.cutRequestsTo(1);
    await cluster.runFor(900);
    expect(cluster.requests.filter(({ hops }) => hops > 0)).toEqual([]);
  });

  it("starts the retransmission timeout only when the upload has finished", async () => {
    const cluster = await startUpload(5_000);
    await cluster.runFor(30_000, () => cluster.leader.log.lastIndex === 3);
    const uploadedMs = cluster.nowMs;
    await cluster.runFor(30_000, () => cluster.requestsOf("append").length > 1);
    expect(cluster.requestsOf("append")[1]?.atMs).toBeGreaterThan(uploadedMs + 200);
  });

  it("retransmits during the upload if the node stops responding", async () => {
    const cluster = await startUpload(10_000);
    cluster.cutResponsesFrom(1);
    await cluster.runFor(8_000);
    expect(cluster.requestsOf("append").length).toBeGreaterThan(1);
  });
});
