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
import { rowText } from "../chaos/campaigns/mutation.ts";
import { answer, namesOf } from "../support/command-line.ts";
import { BUGS } from "./bugs.ts";
import { isFound, showAll } from "./suites.ts";

await answer(import.meta.url, async () => {
  const { values } = parseArgs({
    options: { only: { type: "string" }, list: { type: "boolean", default: false } },
  });
  const names = BUGS.map(({ name }) => name);
  const only = values.only === undefined ? names : namesOf("--only", values.only, names);
  const bugs = BUGS.filter(({ name }) => only.includes(name));
  if (values.list) {
    for (const { name, description } of bugs) console.log(`${name.padEnd(32)} ${description}`);
    return 0;
  }
  const rows = await showAll(bugs, Infinity, (row) => console.log(rowText(row)));
  const found = rows.filter(isFound).length;
  console.log(`${found} of ${rows.length} found`);
  return found === rows.length ? 0 : 1;
});
