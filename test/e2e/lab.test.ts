/**
 * Runs the exercises of `raft help lab`. The exercise that needs the npm package runs in
 * package.test.ts, which installs it.
 */

import { describe, it } from "vitest";
import { exerciseTitles, runExercise } from "../support/package/lab-fixture.ts";

// The exercises spend most of their time waiting for timeouts, so they run at the same time.
describe.concurrent("the lab course", () => {
  it.for(exerciseTitles({ needsPackage: false }))(
    "shows the real output of %s",
    async (title, context) => {
      await runExercise(title, context);
    },
  );
});
