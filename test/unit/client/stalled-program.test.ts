/** Tests a client inside a program that blocks its event loop for longer than a call's timeout. */

import { describe, expect, it } from "vitest";
import { createClientWithEntry, expectFailure } from "../../support/client/connect-client.ts";

const ONE_WAY_LATENCY_MS = 600;
const TIMEOUT_MS = 2_000;
const STALL_MS = 3_000;

/**
 * Starts a send, and stalls the program once while the response is in flight. The stall happens in
 * the `step`-th immediate callback after a retransmission timer has fired, so the response arrives
 * while the client is part of the way through handling that timer.
 */
async function sendAndStall(step: number, { isResponseLost }: { isResponseLost: boolean }) {
  const { cluster, client } = await createClientWithEntry("first");
  const { time } = cluster;
  cluster.latencyMs = ONE_WAY_LATENCY_MS;
  if (isResponseLost) cluster.intercept("append", () => "drop");
  const sent = client.send("second", { timeoutMs: TIMEOUT_MS });
  const appends = () => cluster.requests.filter(({ request }) => request.type === "append");
  const appendsBefore = appends().length;
  await time.run(TIMEOUT_MS, () => appends().length > appendsBefore);
  await time.run(2 * cluster.commitDelayMs);

  const stalls: number[] = [];
  let immediates = 0;
  const defer = (run: () => void) =>
    time.after(0, () => {
      if (++immediates === step) stalls.push((time.nowMs += STALL_MS));
      run();
    });
  Object.assign(time.clock, { defer });
  return { cluster, sent, stalls, appends };
}

describe("RaftClient in a program that blocks its event loop past the deadline of a call", () => {
  it.each([1, 2])(
    "returns the response instead of timing out if the response arrived in the meantime (case %i)",
    async (step) => {
      const { cluster, sent, stalls } = await sendAndStall(step, { isResponseLost: false });
      expect(await cluster.time.settled(sent)).toMatchObject({ count: 1 });
      expect(stalls).toHaveLength(1);
    },
  );

  it.each([1, 2])(
    "times out without retransmitting if no response arrived (case %i)",
    async (step) => {
      const { cluster, sent, stalls, appends } = await sendAndStall(step, { isResponseLost: true });
      expect(await expectFailure(cluster, sent)).toMatchObject({ code: "OUTCOME_UNKNOWN" });
      await cluster.time.run(2 * ONE_WAY_LATENCY_MS);
      expect(appends().filter(({ atMs }) => atMs > stalls[0]!)).toEqual([]);
    },
  );
});
