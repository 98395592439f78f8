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

  it("comes before a leader sends an unacknowledged entry again", async () => {
    const player = await Player.open("sandbox-3");
    await player.act({ type: "isolate", node: 1 }, { type: "send", node: 1, text: "ant" });
    const { moment, timeMs, scene } = player.goTo(/Leader 1 appends/).step;
    expect(moment.timeMs - timeMs).toBeLessThan(1);
    expect(scene.arrows).toHaveLength(2);
  });

  it("comes before a node repeats its request for a pre-vote", async () => {
    const player = await Player.open("sandbox-3");
    await player.act({ type: "isolate", node: 2 });
    const { moment, timeMs, scene } = player.goTo(/Node 2 starts a pre-vote/).step;
    expect(moment.timeMs - timeMs).toBeLessThan(1);
    expect(scene.arrows).toHaveLength(2);
  });
});

describe("the sentence of an action", () => {
  it("describes overlapping partitions by their links", async () => {
    const player = await Player.open("sandbox-3");
    await player.act({ type: "isolate", node: 1 }, { type: "isolate", node: 2 });
    expect(player.step.sentence).toMatch(/^Node 2 is cut off from all other nodes/);
    // Node 2 is then no longer cut off, because it reaches node 1.
    await player.act({ type: "reconnect", node: 1 });
    expect(player.step.sentence).toMatch(/at least one other link is still cut/);
  });

  it("says why a follower appends a message that it has rejected", async () => {
    const player = await Player.open("sandbox-3");
    await player.act({ type: "send", node: 1, text: "ant" });
    await player.act({ type: "drop", message: player.goTo(/appends "ant"/).message(1, 3) });
    await player.act({ type: "send", node: 1, text: "bee" });
    expect(player.future).toMatch(/Node 3 now appends entry 3 \("bee"\): it had rejected/);
  });

  it("says why the last running node starts no election", async () => {
    const player = await Player.open("early-commit", undefined, []);
    await player.goToEnd().act({ type: "restart", node: 1 });
    await player.goTo(/sends entry 3/).act({ type: "crash", node: 1 });
    expect(player.future).toMatch(/node 3, but all other voters are down.*not in the paper/);
  });

  it("says why a node that is alone cannot be timed out", async () => {
    const player = await Player.open("two-leaders");
    await player.act({ type: "isolate", node: 2 });
    const timeout = { type: "timeout", node: 2 } as const;
    await expect(player.goTo(/starts a pre-vote/).act(timeout)).rejects.toThrow(
      "already timed out",
    );
    await player.goTo(/stops campaigning/).act(timeout);
    expect(player.step.sentence).toMatch(/cannot time out now: it has been out of contact/);
  });
});

describe("the step at which nothing more changes", () => {
  it("comes after a node has noticed that it is alone", async () => {
    const player = await Player.open("sandbox-3");
    await player.act({ type: "isolate", node: 3 });
    expect(player.future).toMatch(/Node 3 stops campaigning.*Nothing more changes/s);
  });
});
