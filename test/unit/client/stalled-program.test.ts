/** Tests a client inside a program that blocks its event loop for longer than a call's timeout. */

import { describe, expect, it } from "vitest";
import { expectFailure } from "../../support/client/connect-client.ts";
import { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";

const RESPONSE_DELAY_MS = 1_500;
const TIMEOUT_MS = 2_000;
const STALL_MS = 3_000;

/**
 * Starts a send, and stalls the program once while the response is in flight. The stall happens in
 * the `step`-th immediate callback after a retransmission timer has fired, so the response arrives
 * while the client is part of the way through handling that timer.
 */
async function sendAndStall(step: number, { isResponseLost }: { isResponseLost: boolean }) {
  const cluster = new InterceptedCluster();
  await cluster.bootstrap();
  const stalls: number[] = [];
  let immediatesUntilStall = Infinity;
  const client = await cluster.connect({}, ({ clock, ...environment }) => {
    const defer = (run: () => void): void =>
      clock.defer(() => {
        if (--immediatesUntilStall === 0) stalls.push((cluster.scheduler.nowMs += STALL_MS));
        run();
      });
    return { ...environment, clock: { ...clock, defer } };
  });
  await cluster.settled(client.send("first"));
  cluster.confirmationDelayMs = RESPONSE_DELAY_MS;
  if (isResponseLost) cluster.intercept("append", () => "drop");
  const sent = client.send("second", { timeoutMs: TIMEOUT_MS });
  await cluster.runFor(RESPONSE_DELAY_MS / 2);
  immediatesUntilStall = step;
  return { cluster, sent, stalls };
}

describe("RaftClient in a program that blocks its event loop past the deadline of a call", () => {
  it.each([1, 2])(
    "returns the response instead of timing out if the response arrived in the meantime (case %i)",
    async (step) => {
      const { cluster, sent, stalls } = await sendAndStall(step, { isResponseLost: false });
      expect(await cluster.settled(sent)).toMatchObject({ count: 1 });
      expect(stalls).toHaveLength(1);
    },
  );

  it.each([1, 2])(
    "times out without retransmitting if no response arrived (case %i)",
    async (step) => {
      const { cluster, sent, stalls } = await sendAndStall(step, { isResponseLost: true });
      expect(await expectFailure(cluster, sent)).toMatchObject({ code: "OUTCOME_UNKNOWN" });
      await cluster.runFor(RESPONSE_DELAY_MS);
      expect(stalls).toHaveLength(1);
      expect(cluster.requestsOf("append").filter(({ atMs }) => atMs > stalls[0]!)).toEqual([]);
    },
  );
});
