/**
 * Runs the exercises of `raft help lab`. The exercise that needs the npm package runs in
 * package.test.ts, which installs it.
 */

import { describe, it } from "vitest";
import { formatFragment } from "../../src/teaching/playground/link.ts";
import { playSolution, SOLUTIONS } from "../support/challenge-solutions.ts";
import { exerciseTitles, runExercise } from "../support/package/lab-fixture.ts";

const SWITCH_EXERCISE = "Exercise 7: Switch off a rule";

// The exercises spend most of their time waiting for timeouts, so they run at the same time.
describe.concurrent("the lab course", () => {
  it.for(exerciseTitles({ needsPackage: false }).filter((title) => title !== SWITCH_EXERCISE))(
    "shows the real output of %s",
    async (title, context) => {
      await runExercise(title, context);
    },
  );

  it(`shows the real output of ${SWITCH_EXERCISE}`, async (context) => {
    const player = await playSolution(SOLUTIONS.find(({ name }) => name === "early-commit")!);
    const firstLink = player.link;
    const before = player.run;
    const { run, outcome } = await player.flip();
    const secondLink = formatFragment({ run, before, fingerprint: outcome.fingerprint });
    const pasted = { FIRST_LINK: firstLink, SECOND_LINK: secondLink };
    await runExercise(SWITCH_EXERCISE, context, { pasted });
  });
});
