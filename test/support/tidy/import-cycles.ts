/** Rejects import cycles in src. Imports of types count, because they tie files together too. */

import { dirname, join } from "node:path/posix";
import type { Files, Rule } from "./rule.ts";
import { importSpecifiers } from "./source-text.ts";

/** The rule that rejects cycles. */
export const IMPORT_CYCLE_RULE: Rule = {
  title: "src has no import cycle",
  check: findCycles,
  invalid: [
    {
      "src/node/a.ts": 'import { b } from "./b.ts";',
      "src/node/b.ts": 'export { c } from "./replica/c.ts";',
      "src/node/replica/c.ts": 'import type { A } from "../a.ts";',
    },
  ],
  valid: [
    {
      "src/node/a.ts": 'import { b } from "./b.ts";\nimport { c } from "./c.ts";',
      "src/node/b.ts": 'import { c } from "./c.ts";',
      "src/node/c.ts": "",
    },
  ],
};

/** Searches the import graph depth first, and describes each cycle that the search closes. */
function findCycles(files: Files): string[] {
  const cycles: string[] = [];
  const finished = new Set<string>();
  const visit = (path: string, importers: readonly string[]): void => {
    if (finished.has(path)) return;
    if (importers.includes(path)) {
      cycles.push([...importers.slice(importers.indexOf(path)), path].join(" -> "));
      return;
    }
    for (const specifier of new Set(importSpecifiers(files[path] ?? ""))) {
      if (/^\..*\.tsx?$/.test(specifier))
        visit(join(dirname(path), specifier), [...importers, path]);
    }
    finished.add(path);
  };
  for (const path of Object.keys(files)) if (/^src\/.*\.tsx?$/.test(path)) visit(path, []);
  return cycles;
}
