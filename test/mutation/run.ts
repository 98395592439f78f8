/**
 * Runs mutation testing: inserts known bugs into copies of the source code, and runs the suites
 * that must detect each bug.
 *
 *     npx bun test/mutation/run.ts                   test all bugs
 *     npx bun test/mutation/run.ts --only NAME,NAME  test only the named bugs
 *     npx bun test/mutation/run.ts --list            list the bugs without testing them
 *
 * The exit code is 1 if a suite fails to detect a bug that it must detect.
 */
import { parseArgs } from "node:util";
import { formatBugResult } from "../chaos/campaigns/mutation.ts";
import { runScript, parseNames } from "../support/command-line.ts";
import { BUGS } from "./bugs.ts";
import { isDetected, testBugs } from "./suites.ts";

await runScript(import.meta.url, async () => {
  const { values } = parseArgs({
    options: { only: { type: "string" }, list: { type: "boolean", default: false } },
  });
  const names = BUGS.map(({ name }) => name);
  const only = values.only === undefined ? names : parseNames("--only", values.only, names);
  const bugs = BUGS.filter(({ name }) => only.includes(name));
  if (values.list) {
    for (const { name, description } of bugs) console.log(`${name.padEnd(32)} ${description}`);
    return 0;
  }
  const results = await testBugs(bugs, Infinity, (result) => console.log(formatBugResult(result)));
  const detected = results.filter(isDetected).length;
  console.log(`${detected} of ${results.length} found`);
  return detected === results.length ? 0 : 1;
});
