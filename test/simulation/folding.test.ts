/** Tests the replay that the playground shows while it folds pre-votes away. */

import { describe, expect, it } from "vitest";
import { SCENARIO_NAMES } from "../../src/teaching/playground/lessons.ts";
import { foldPreVotes } from "../../src/teaching/trace/folding.ts";
import { buildReplay } from "../../src/teaching/trace/replay.ts";
import { Player, playRandomly } from "../support/playground.ts";

const fold = ({ outcome }: Player) => foldPreVotes(buildReplay(outcome.recording));

/** Returns the sentences that the page shows after the user's first action. */
function consequencesOf(player: Player): string[] {
  return fold(player).steps.flatMap(({ actionCount, sentence }) =>
    actionCount > 0 ? sentence : [],
  );
}

describe("foldPreVotes", () => {
  it.each(SCENARIO_NAMES)("leaves no sentence or note about pre-votes in %s", async (name) => {
    const { steps } = fold(await Player.open(name));
    const texts = steps.flatMap(({ sentence, note }) => [sentence, note?.text ?? ""]);
    expect(texts.filter((text) => /pre-vote/i.test(text))).toEqual([]);
  });

  it("explains in plain words why a timeout that the others decline starts no election", async () => {
    const player = (await Player.open("sandbox-3")).goToEnd();
    const sentences = consequencesOf(await player.act({ type: "timeout", node: 3 }));
    expect(sentences[0]).toMatch(/^Node 3 asks whether the other nodes would vote for it/);
    expect(sentences.join("\n")).toMatch(
      /^Node 2 would not vote for node 3: it heard from leader 1/m,
    );
    expect(sentences.join("\n")).not.toContain("pre-vote");
  });

  it("explains once why a node that is cut off starts no election", async () => {
    const player = (await Player.open("sandbox-3")).goToEnd();
    const sentences = consequencesOf(await player.act({ type: "isolate", node: 3 }));
    expect(sentences.filter((text) => text.includes("only if a majority"))).toHaveLength(1);
  });

  it("retains every action, the last step, and the moment of each step", async () => {
    for (let seed = 1; seed <= 8; seed++) {
      const player = await playRandomly(seed, 4);
      const { steps, positions } = fold(player);
      const actionsOf = (all: typeof steps) => all.filter(({ landmark }) => landmark === "action");
      expect(actionsOf(steps)).toHaveLength(actionsOf(player.steps).length);
      expect(positions.at(-1)).toBe(player.steps.length - 1);
      expect(steps.map(({ moment }) => moment)).toEqual(
        positions.map((at) => player.steps[at]!.moment),
      );
    }
  });
});
