/** Rules about where files are placed and how files and types are named. */

import { basename, dirname } from "node:path/posix";
import { forEachFile, type Rule } from "./rule.ts";
import { findAll } from "./source-text.ts";

/** The folders that contain test files, and no other TypeScript. */
const TEST_FOLDERS = /^test\/(unit|simulation|fuzz|e2e|project)\//;

const VAGUE_NAME = /^(utils?|helpers?|misc|common|shared|lib|stuff)(\.|$)/i;

/** The rules about the layout. */
export const LAYOUT_RULES: readonly Rule[] = [
  {
    title: "tests are kept apart from their fixtures and tools",
    check: forEachFile(/\.tsx?$/, (_, path) => {
      if (TEST_FOLDERS.test(path) === path.endsWith(".test.ts")) return [];
      return [TEST_FOLDERS.test(path) ? "belongs in test/support" : "is not in a test folder"];
    }),
    invalid: [{ "test/e2e/cluster-fixture.ts": "" }, { "test/support/a.test.ts": "" }],
    valid: [{ "test/unit/raft/a.test.ts": "", "test/support/raft/core-fixture.ts": "" }],
  },
  {
    title: "every folder of unit tests also exists in src",
    check: forEachFile(/^test\/unit\/.*\.test\.ts$/, (_, path, files) => {
      const folder = `${dirname(path).replace("test/unit", "src")}/`;
      const exists = Object.keys(files).some((other) => other.startsWith(folder));
      return exists ? [] : [`${folder} does not exist; move the test to the folder of its subject`];
    }),
    invalid: [{ "test/unit/kv/store/a.test.ts": "", "src/kv/store.ts": "" }],
    valid: [
      { "test/unit/kv/a.test.ts": "", "src/kv/store/a.ts": "" },
      { "test/unit/raft/transcripts/a.txt": "" },
    ],
  },
  {
    title: "a test double is FakeX in fake-*.ts, and a test setup is XFixture in *-fixture.ts",
    check: forEachFile(/^test\/.*\.ts$/, (text, path) =>
      findAll(text, /(?<=^export class )\w+/gm).flatMap((name) => {
        const isFakeFile = basename(path).startsWith("fake-");
        const isMisplaced =
          (name.startsWith("Fake") && !isFakeFile) ||
          (name.endsWith("Fixture") && !path.endsWith("-fixture.ts"));
        const isMisnamed = /(World|Stage|Harness)$|^(Mock|Stub)/.test(name);
        return isMisplaced || isMisnamed ? [`${name} does not follow the naming rule`] : [];
      }),
    ),
    invalid: [
      { "test/support/disk.ts": "export class FakeDisk {}" },
      { "test/support/core.ts": "export class CoreFixture {}" },
      { "test/support/core-fixture.ts": "export class CoreWorld {}" },
    ],
    valid: [
      { "test/support/fake-disk.ts": "export class FakeDisk {}" },
      { "test/support/core-fixture.ts": "export class CoreFixture {}" },
    ],
  },
  {
    title: "no file or folder has a vague name such as utils",
    check: forEachFile(/./, (_, path) =>
      path.split("/").some((part) => VAGUE_NAME.test(part)) ? ["name it after its subject"] : [],
    ),
    invalid: [{ "src/raft/utils.ts": "" }, { "test/helpers/a.ts": "" }, { "src/misc.ts": "" }],
    valid: [{ "src/raft/utility-of-votes.ts": "" }],
  },
  {
    title: "no two exported types in src share a name",
    check: (files) => {
      const firstPaths = new Map<string, string>();
      return forEachFile(/^src\/.*\.tsx?$/, (text, path) =>
        findAll(text, /(?<=^export (abstract )?(class|interface|type) )\w+/gm).flatMap((name) => {
          const firstPath = firstPaths.get(name) ?? path;
          firstPaths.set(name, firstPath);
          return firstPath === path ? [] : [`${name} is also declared in ${firstPath}`];
        }),
      )(files);
    },
    invalid: [{ "src/a.ts": "export class A {}", "src/b.ts": "export interface A {}" }],
    valid: [{ "src/a.ts": "export class A {}", "src/b.ts": 'export type { A } from "./a.ts";' }],
  },
];
