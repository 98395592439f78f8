/**
 * Runs Bun with the given arguments, and with only the variables that environment.ts allows:
 *
 *     bun test/runner/launch.ts test/chaos/run.ts --only kill
 *
 * It would be too late to delete the variables in the process of the tests, because Bun reads some
 * of them as it starts, such as `http_proxy`.
 */
import { testEnvironment } from "./environment.ts";

// Install the handlers first, because a signal could otherwise end this process and leave the child
// running. They run from the event loop, and therefore only after `tests` has been assigned.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
  process.on(signal, () => tests.kill(signal));
// Without the option, Bun would add the variables of a user's `.env` file.
const tests = Bun.spawn([process.execPath, "--no-env-file", ...process.argv.slice(2)], {
  env: testEnvironment(),
  stdio: ["inherit", "inherit", "inherit"],
});
process.exit(await tests.exited);
