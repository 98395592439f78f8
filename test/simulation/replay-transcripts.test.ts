/**
 * Compares the sentences of replays with the files in `replay-transcripts`. After a deliberate
 * change, run this file with `-u`, and read the difference as a student would.
 */

import { describe, expect, it } from "vitest";
import { runScenario } from "../support/playground.ts";
import { buildReplay } from "../../src/teaching/trace/replay.ts";
import { formatTranscript, recordAdministration } from "../support/trace/simulated-recordings.ts";

describe("the replay of a simulation", () => {
  it.each([
    ["one-server", "The read fails, because node 1 is not running."],
    ["three-servers", 'The client reads "x = 5" from node 2.'],
    ["election", "and its election timer runs out (§5.2)."],
    ["split-vote", "it has already voted for itself"],
    ["partitioned-leader", '"bee" is gone, but it was never committed'],
    ["figure-8e", "Nodes 1, 2 and 3 reject the pre-vote: their last entry has term 4"],
    ["figure-7", "with a shorter log than node 7, because its last entry has a higher term"],
    ["figure-8", 'entry 2 ("x = 2"), which was on a majority but never committed (§5.4.2).'],
  ] as const)("explains the scenario %s", async (name, keyPhrase) => {
    const transcript = formatTranscript((await runScenario(name)).recording);
    expect(transcript).toContain(keyPhrase);
    await expect(transcript).toMatchFileSnapshot(`replay-transcripts/${name}.txt`);
  });

  it("has a line of details for each arrow, with the index that the arrow shows", async () => {
    const { steps } = buildReplay((await runScenario("figure-8")).recording);
    for (const { scene, details } of steps) {
      const indexes = details.map((line) => /success=true matchIndex=(\d+)/.exec(line)?.[1]);
      expect(indexes).toEqual(scene.arrows.map(({ label }) => /^ok up to (\d+)/.exec(label)?.[1]));
    }
  });

  it("explains a transfer, a trim and membership changes", async () => {
    const recording = await recordAdministration(async ({ simulation, client, finish }) => {
      const { id: first } = await finish(client.leader());
      const second = (first % 3) + 1;
      await finish(client.transferLeadership(second));
      const { index } = await finish(client.send("ant"));
      await finish(client.trim(index));
      simulation.start(simulation.cluster.addMachine(4));
      await finish(client.addMember(4, { learner: true }));
      await finish(client.promoteMember(4));
      await finish(client.removeMember(second));
    });
    await expect(formatTranscript(recording)).toMatchFileSnapshot(
      "replay-transcripts/administration.txt",
    );
  });
});
