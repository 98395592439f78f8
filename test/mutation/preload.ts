/**
 * Inserts the bug that RAFT_BUG names while Bun loads the source code, without changing any file:
 *
 *     RAFT_BUG=commit-older-term bun --preload ./test/mutation/preload.ts src/main/main.ts ...
 */

import { applyEdits, editingPlugin } from "../../build/source-edits.ts";
import { editsOf } from "./bug.ts";
import { BUGS, fileOfBug } from "./bugs.ts";

const name = process.env["RAFT_BUG"];
const bug = BUGS.find((candidate) => candidate.name === name);
if (bug === undefined) throw new Error(`RAFT_BUG must name a bug in bugs.ts, but is ${name}`);
const edits = editsOf(bug);

const files = edits.map(({ file }) => file);
const editsIn = (file: string) => edits.filter((edit) => edit.file === file);

await Bun.plugin(
  editingPlugin(files, (source, file) => applyEdits(source, editsIn(file), fileOfBug(bug))),
);
