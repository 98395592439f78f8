/** Tests that a member that does not reply gets no more heartbeats if the clients read more. */

import { describe, expect, it, onTestFinished, vi } from "vitest";
import { Replica } from "../../src/node/replica/replica.ts";
import { HEALTHY_LINK } from "../../src/teaching/simulator/network.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

describe("the heartbeats to a silent member", () => {
  it.each(["its leader", "a leader that was just elected"])(
    "follow the timer, and not the reads of %s",
    async (leader) => {
      const linkQuality = { ...HEALTHY_LINK, minDelayMs: 0.1, maxDelayMs: 0.1 };
      const fixture = await ScenarioFixture.bootstrapped({ linkQuality });
      const { cluster } = fixture;
      const client = await fixture.connectClient(fixture.leader()!.host);
      const [silent, other] = cluster.others(fixture.leader()!);
      const { heartbeatMs } = fixture.replica(other!.id).core.timings;
      await fixture.send(client, "first");
      silent!.kill();
      await fixture.runFor(3);
      if (leader !== "its leader")
        await fixture.waitFor("the transfer", client.transferLeadership(other!.id));

      const send = vi.spyOn(Replica.prototype, "send");
      onTestFinished(() => send.mockRestore());
      const intervals = 10;
      for (const endMs = cluster.nowMs + intervals * heartbeatMs; cluster.nowMs < endMs;)
        await fixture.waitFor("a read", client.storeState());
      const heartbeats = send.mock.calls.filter(([{ message }]) => message.type === "heartbeat");
      expect(heartbeats.length).toBeGreaterThan(10 * intervals);
      const toSilent = heartbeats.filter(([{ to }]) => to === silent!.id);
      expect(toSilent.length).toBeGreaterThanOrEqual(intervals - 1);
      expect(toSilent.length).toBeLessThanOrEqual(intervals + 1);
    },
  );
});
