/**
 * Runs oxlint with `build/architecture.ts` on examples, so that a rule cannot stop detecting
 * violations unnoticed. `npm run check` applies the rules to the project.
 */
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import type { Files } from "../support/tidy/rule.ts";

const root = join(import.meta.dirname, "../..");

/** For each kind of side effect, a file that may have it, and a line of code that has it. */
const SIDE_EFFECTS = [
  ["src/network/transport/udp-socket.ts", 'import { createSocket } from "node:dgram";'],
  ["src/http/listeners.ts", 'import { createServer } from "node:http";'],
  ["src/base/os/a.ts", 'import { readFileSync } from "node:fs";'],
  ["src/base/os/a.ts", 'import { ptr } from "bun:ffi";'],
  ["src/base/os/posix/libc.ts", "ffi.dlopen(name, functions);"],
  ["src/base/os/clock.ts", "const nowMs = Date.now();"],
  ["src/base/os/entropy.ts", 'import { randomBytes } from "node:crypto";'],
  ["src/main/main.ts", "process.exit(1);"],
] as const;

const INVALID: readonly Files[] = [
  { "src/raft/a.ts": 'import { b } from "../storage/b.ts";' },
  { "src/base/a.ts": 'import type { b } from "../raft/b.ts";' },
  { "src/storage/a.ts": 'export { b } from "../network/transport/b.ts";' },
  { "src/node/a.ts": 'const b = await import("../cli/b.ts");' },
  { "src/raft/a.ts": 'import { unpack } from "msgpackr/unpack";' },
  { "src/base/a.ts": 'import { pack } from "msgpackr";' },
  { "src/network/transport/a.ts": 'import {\n  a,\n  b,\n} from "../../node/b.ts";' },
  { "src/cli/a.ts": 'import { b } from "../../test/b.ts";' },
  { "src/cli/a.ts": 'import { b } from "./b";' },
  { "src/kv/etcd/server/a.ts": 'import { b } from "../../../client/b.ts";' },
  { "src/kv/etcd/server/a.ts": 'import { b } from "../transport/b.ts";' },
  { "src/kv/etcd/transport/a.ts": 'import { b } from "../../store/b.ts";' },
  { "src/kv/store/a.ts": 'import { b } from "../../base/os/b.ts";' },
  { "src/kv/etcd/server/a.ts": 'import { b } from "../../../index.ts";' },
  { "src/http/a.ts": 'import { b } from "../index.ts";' },
  { "src/web/a.ts": 'import { b } from "../cli/b.ts";' },
  { "src/lock/a.ts": 'import { b } from "./commands/b.ts";' },
  { "src/cli/a.ts": 'import { b } from "../main/b.ts";' },
  { "src/cli/a.ts": 'import { b } from "../backup/commands/b.ts";' },
  { "src/cli/commands/a.ts": 'import { b } from "../../http/b.ts";' },
  { "src/keys/commands/a.ts": 'import { b } from "../../kv/commands/b.ts";' },
  { "src/cli/up/a.ts": 'import type { B } from "../../http/b.ts";' },
  { "src/cli/up/a.ts": 'import { b } from "../../npm/b.ts";' },
  { "src/cli/output/a.ts": 'import type { B } from "../../kv/offline/b.ts";' },
  { "src/http/a.ts": 'import { b } from "../kv/etcd/b.ts";' },
  { "src/kv/commands/a.ts": 'import type { B } from "../../http/b.ts";' },
  { "src/kv/offline/a.ts": 'import { b } from "../../backup/rules/b.ts";' },
  { "src/teaching/tester/a.ts": 'import { b } from "../../web/b.ts";' },
  { "src/index.ts": 'export { b } from "./cli/b.ts";' },
  { "src/server.ts": 'export { b } from "./keys/commands/b.ts";' },
  { "src/web/a.ts": 'import { b } from "../teaching/simulator/b.ts";' },
  { "src/cli/a.ts": 'import { b } from "../web/worker/adapter/b.ts";' },
  { "src/teaching/trace/a.ts": 'import { b } from "../../base/os/b.ts";' },
  { "src/teaching/trace/a.ts": 'import { h } from "preact";' },
  { "src/web/page/a.tsx": 'import { b } from "../html.ts";' },
  { "src/web/portable/a.ts": 'import { b } from "../collector.ts";' },
  { "src/web/page/live/a.ts": 'import type { B } from "../../../client/b.ts";' },
  { "src/web/page/a.tsx": 'import { b } from "../../raft/b.ts";' },
  { "src/web/page/a.tsx": 'import { b } from "node:fs";' },
  ...["raft", "node", "storage", "network/transport"].flatMap((folder) =>
    ["kv/store", "teaching/trace", "http", "cli"].map((target) => ({
      [`src/${folder}/a.ts`]: `import type { B } from "${folder.replace(/\w+/g, "..")}/${target}/b.ts";`,
    })),
  ),
  { "src/raft/a.ts": 'import { b } from "../base/os/b.ts";' },
  { "src/base/a.ts": 'import { b } from "./os/b.ts";' },
  { "src/storage/state/a.ts": 'import { b } from "../log/b.ts";' },
  { "src/raft/a.ts": "const now = Date.now();" },
  { "src/raft/a.ts": "const t = setTimeout(f, 1);" },
  { "src/base/a.ts": "const b = Buffer.alloc(1);" },
  { "src/base/a.ts": 'import { crc32 } from "node:zlib";' },
  { "src/raft/a.ts": "const r = Math.random();" },
  { "src/kv/store/a.ts": "const now = Date.now();" },
  { "src/teaching/trace/a.ts": "const now = performance.now();" },

  {
    "src/node/a.ts": 'import { b } from "./b.ts";',
    "src/node/b.ts": 'export { c } from "./replica/c.ts";',
    "src/node/replica/c.ts": 'import type { A } from "../a.ts";',
  },
  { "src/raft/a.ts": "async function a() { await b; }" },
  { "src/raft/a.ts": "export const a = await b;" },
  { "src/client/a.ts": "const { now } = Date;" },
  { "src/base/os/clock.ts": "process.exit(1);" },
  { "src/base/os/a.ts": 'import { dlopen } from "bun:ffi";' },
  { "src/base/os/posix/a.ts": "loadFfi().dlopen(name, functions);" },
  ...SIDE_EFFECTS.map(([, code]) => ({ "src/client/a.ts": code })),
];

const VALID: readonly Files[] = [
  { "src/raft/a.ts": 'import { assert } from "../base/assert.ts";' },
  { "src/cli/commands/a.ts": 'import { b } from "../../node/b.ts";' },
  { "src/network/discovery/a.ts": 'import { b } from "../transport/b.ts";' },
  { "src/kv/etcd/server/a.ts": 'import { b } from "../../store/b.ts";' },
  { "src/kv/a.ts": 'import { b } from "./etcd/transport/b.ts";' },
  { "src/backup/commands/a.ts": 'import { b } from "../../kv/offline/b.ts";' },
  { "src/main/a.ts": 'import { b } from "../npm/commands/b.ts";' },
  {
    "src/web/page/a.tsx":
      'import { b } from "preact/hooks";\nimport { c } from "../portable/api.ts";',
  },
  { "src/web/page/a.tsx": 'import type { B } from "../../raft/b.ts";' },
  { "src/web/page/live/a.tsx": 'import { b } from "../../../teaching/trace/b.ts";' },
  { "src/raft/a.ts": "// A comment may mention Date.now().\nconst process1 = 1;" },
  { "src/node/a.ts": "const b = Buffer.alloc(1);" },

  {
    "src/node/a.ts": 'import { b } from "./b.ts";\nimport { c } from "./c.ts";',
    "src/node/b.ts": 'import { c } from "./c.ts";',
    "src/node/c.ts": "",
  },
  ...SIDE_EFFECTS.map(([path, code]) => ({
    [path]: code,
    "src/client/a.ts": `// ${code}`,
    "src/docs/examples/a.ts": code,
  })),
];

interface Diagnostic {
  readonly filename: string;
  readonly code?: string;
}

function writeFiles(directory: string, files: Files): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  }
}

function lint(cwd: string, configuration: string, paths: readonly string[] = []): Diagnostic[] {
  const oxlint = ["--bun", join(root, "node_modules/.bin/oxlint")];
  const args = [...oxlint, "-c", configuration, "--format=json", ...paths];
  return JSON.parse(spawnSync(process.execPath, args, { cwd, encoding: "utf8" }).stdout)
    .diagnostics;
}

describe("the lint rules for the architecture", () => {
  const directory = temporaryDirectory("architecture", afterAll);
  const examples = [...INVALID, ...VALID];
  let diagnostics: Diagnostic[];
  const diagnosticsOf = (example: Files) =>
    diagnostics.filter(({ filename }) => filename.startsWith(`${examples.indexOf(example)}/`));

  beforeAll(() => {
    for (const [index, example] of examples.entries())
      writeFiles(join(directory, String(index)), example);
    writeFiles(directory, {
      "examples.ts": `
        import { configurationFor } from ${JSON.stringify(join(root, "build/architecture.ts"))};
        export default configurationFor("*/src/");`,
    });
    diagnostics = lint(directory, "examples.ts");
  });

  it.each(INVALID)("reject %j", (example) => {
    // A syntax error has no code.
    expect(diagnosticsOf(example)[0]?.code).toBeDefined();
  });

  it.each(VALID)("accept %j", (example) => {
    expect(diagnosticsOf(example)).toEqual([]);
  });
});

describe("the lint rules in a clone", () => {
  const longFunction = `export function a(): void {\n${"a();\n".repeat(80)}}\n`;
  const clock = "export const nowMs = Date.now();";

  it.each(["src", "src/raft", "[a] {b,c}/raft"])("apply to its own src only (%s)", (path) => {
    const clone = join(temporaryDirectory("clone"), path);
    for (const name of ["src", "build/architecture.ts", "build/oxlint.json"])
      cpSync(join(root, name), join(clone, name), { recursive: true });
    writeFiles(clone, {
      "src/client/long.ts": longFunction,
      "src/client/clock.ts": clock,
      "test/long.ts": longFunction,
      "clock.ts": clock,
    });
    // The rules that need types would need the packages of the clone.
    const rules = JSON.parse(readFileSync(join(root, "build/oxlint.json"), "utf8"));
    writeFiles(clone, { "build/oxlint.json": JSON.stringify({ ...rules, options: {} }) });

    expect(lint(clone, "build/oxlint.json", ["test"])).toEqual([]);
    const files = ["src/client/long.ts", "src/client/clock.ts", "clock.ts"];
    const found = lint(clone, "build/architecture.ts", files);
    expect(found.map(({ filename, code }) => `${filename} ${code}`).toSorted()).toEqual([
      "src/client/clock.ts eslint(no-restricted-properties)",
      "src/client/long.ts eslint(max-lines-per-function)",
    ]);
  });
});
