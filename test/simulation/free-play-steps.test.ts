/** Tests the steps that the actions of the playground's user produce. */

import { describe, expect, it } from "vitest";
import { Player } from "../support/playground.ts";

describe("the moment of a step", () => {
  it("comes before the commit if a heartbeat makes the followers repeat their acknowledgment", async () => {
    const player = await Player.open("sandbox-3");
    await player.act({ type: "send", node: 1, text: "ant" });
    await player.goTo(/Nodes 2 and 3 append/).act({ type: "crash", node: 1 });
    expect(player.step.scene.nodes[0]!.state!.commitIndex).toBe(1);
  });

  it("comes before a node repeats its request for a pre-vote", async () => {
    const player = await Player.open("sandbox-3");
    await player.act({ type: "isolate", node: 2 });
    const { moment, timeMs, scene } = player.goTo(/Node 2 starts a pre-vote/).step;
    expect(moment.timeMs - timeMs).toBeLessThan(1);
    expect(scene.arrows).toHaveLength(2);
  });
});
