/**
 * Inserts the bug that RAFT_BUG names while Bun loads the source code, without changing any file:
 *
 *     RAFT_BUG=commit-older-term bun --preload ./test/mutation/preload.ts src/cli/main.ts ...
 */

import { readFileSync } from "node:fs";
import { editsOf } from "./bug.ts";
import { BUGS } from "./bugs.ts";

const name = process.env["RAFT_BUG"];
const bug = BUGS.find((candidate) => candidate.name === name);
if (bug === undefined) throw new Error(`RAFT_BUG must name a bug in bugs.ts, but is ${name}`);
const edits = editsOf(bug);

Bun.plugin({
  name: "mutation",
  setup(build) {
    for (const file of new Set(edits.map((edit) => edit.file))) {
      build.onLoad({ filter: new RegExp(`${file.replaceAll("/", "[\\\\/]")}$`) }, ({ path }) => ({
        loader: "ts",
        contents: edits
          .filter((edit) => edit.file === file)
          .reduce(
            (text, edit) => text.replace(edit.find, () => edit.replace),
            readFileSync(path, "utf8"),
          ),
      }));
    }
  },
});
