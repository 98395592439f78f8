/** Rules about the architecture: which folders may import which, and which code must be pure. */

import { dirname, join } from "node:path/posix";
import { forEachFile, type Rule } from "./rule.ts";
import { findAll, importSpecifiers, stripCommentsAndStrings } from "./source-text.ts";

const FOUNDATION = ["protocol", "trace", "raft", "os", "base"];
const NETWORK = ["discovery", "transport"];

/** The other folders of src that each folder may import. `src/README.md` draws these layers. */
const ALLOWED_IMPORTS: Readonly<Record<string, readonly string[]>> = {
  base: [],
  os: ["base"],
  raft: ["base"],
  trace: ["raft", "base"],
  protocol: ["trace", "raft", "base"],
  state: ["protocol", "raft", "base"],
  storage: ["state", ...FOUNDATION],
  transport: FOUNDATION,
  discovery: ["transport", ...FOUNDATION],
  bench: FOUNDATION,
  // The examples import the package by its name, as a user's program does.
  examples: [],
  // The etcd server also imports src/index.ts, so that it uses only what any program can use.
  etcd: ["os", "base"],
  diagnostics: ["storage", ...NETWORK, ...FOUNDATION],
  node: ["diagnostics", "storage", "state", ...NETWORK, ...FOUNDATION],
  lookup: ["storage", "transport", ...FOUNDATION],
  client: ["lookup", "diagnostics", ...NETWORK, ...FOUNDATION],
  supervisor: ["client", ...FOUNDATION],
  library: ["node", "client", "transport", ...FOUNDATION],
  http: ["node", "client", "diagnostics", "transport", ...FOUNDATION],
  ui: ["client", ...FOUNDATION],
  sim: ["node", "client", "storage", "state", ...NETWORK, ...FOUNDATION],
  cli: [
    ...["http", "supervisor", "sim", "bench", "docs", "node", "client", "lookup", "diagnostics"],
    ...["etcd", "ui", "storage", "state", ...NETWORK, ...FOUNDATION],
  ],
};

/** The other subfolders of src/etcd that each of its subfolders may import. */
const ALLOWED_ETCD_IMPORTS: Readonly<Record<string, readonly string[]>> = {
  store: [],
  server: ["store"],
  transport: [],
};

/** The packages and files that src/ui/page may import, besides the types of src/raft. */
const PAGE_IMPORTS = /^(preact(\/hooks)?$|src\/(ui\/page\/|ui\/portable\/|trace\/|base\/))/;

const RUNTIME_GLOBALS = [
  ...["Date", "Buffer", "process", "performance", "console", "Bun", "globalThis", "fetch"],
  ...["crypto", "setTimeout", "setInterval", "setImmediate", "queueMicrotask"],
];

/** Any use of the runtime or of asynchronous code, which would make a function impure. */
const RUNTIME_USE = new RegExp(
  `\\b(${RUNTIME_GLOBALS.join("|")})\\s*[.([]|\\bMath\\.random\\b|\\bawait\\b|from "(node|bun):`,
  "g",
);

/** The rules about layers. */
export const LAYER_RULES: readonly Rule[] = [
  {
    title: "a folder imports only the layers below it",
    check: forEachFile(/^src\/.*\.tsx?$/, (text, path) =>
      importSpecifiers(text).flatMap((specifier) => checkImport(path, specifier)),
    ),
    invalid: [
      { "src/raft/a.ts": 'import { b } from "../storage/b.ts";' },
      { "src/base/a.ts": 'import type { b } from "../raft/b.ts";' },
      { "src/storage/a.ts": 'export { b } from "../transport/b.ts";' },
      { "src/node/a.ts": 'const b = await import("../cli/b.ts");' },
      { "src/raft/a.ts": 'import { unpack } from "msgpackr/unpack";' },
      { "src/base/a.ts": 'import { pack } from "msgpackr/pack";' },
      { "src/transport/a.ts": 'import {\n  a,\n  b,\n} from "../node/b.ts";' },
      { "src/cli/a.ts": 'import { b } from "../../test/b.ts";' },
      { "src/cli/a.ts": 'import { b } from "./b";' },
      { "src/etcd/server/a.ts": 'import { b } from "../../client/b.ts";' },
      { "src/etcd/server/a.ts": 'import { b } from "../transport/b.ts";' },
      { "src/etcd/transport/a.ts": 'import { b } from "../store/b.ts";' },
      { "src/etcd/store/a.ts": 'import { b } from "../../os/b.ts";' },
      { "src/http/a.ts": 'import { b } from "../index.ts";' },
      { "src/ui/a.ts": 'import { b } from "../cli/b.ts";' },
      { "src/trace/a.ts": 'import { b } from "../os/b.ts";' },
      { "src/trace/a.ts": 'import { h } from "preact";' },
    ],
    valid: [
      { "src/raft/a.ts": 'import { assert } from "../base/assert.ts";' },
      { "src/cli/commands/a.ts": 'import { b } from "../../node/b.ts";' },
      { "src/discovery/a.ts": 'import { b } from "../transport/b.ts";' },
      { "src/etcd/server/a.ts": 'import { b } from "../../index.ts";' },
      { "src/etcd/server/a.ts": 'import { b } from "../store/b.ts";' },
      { "src/etcd/a.ts": 'import { b } from "./transport/b.ts";' },
    ],
  },
  {
    title: "the web page imports only code that runs in a browser",
    check: forEachFile(/^src\/ui\/(page|portable)\/.*\.tsx?$/, (text, path) =>
      importSpecifiers(text.replace(/^import type [^;]*\/raft\/[^;]*;/gm, "")).filter(
        (specifier) =>
          !PAGE_IMPORTS.test(
            specifier.startsWith(".") ? join(dirname(path), specifier) : specifier,
          ),
      ),
    ),
    invalid: [
      { "src/ui/page/a.tsx": 'import { b } from "../html.ts";' },
      { "src/ui/portable/a.ts": 'import { b } from "../collector.ts";' },
      { "src/ui/page/live/a.ts": 'import type { B } from "../../../client/b.ts";' },
      { "src/ui/page/a.tsx": 'import { b } from "../../raft/b.ts";' },
      { "src/ui/page/a.tsx": 'import { b } from "node:fs";' },
    ],
    valid: [
      {
        "src/ui/page/a.tsx":
          'import { b } from "preact/hooks";\nimport { c } from "../portable/api.ts";',
      },
      { "src/ui/page/a.tsx": 'import type { B } from "../../raft/b.ts";' },
      { "src/ui/page/live/a.tsx": 'import { b } from "../../../trace/b.ts";' },
    ],
  },
  {
    title: "the web page never inserts text as HTML",
    check: forEachFile(/^src\/ui\/page\/.*\.tsx?$/, (text) =>
      findAll(text, /(inner|outer|insertAdjacent)HTML|document\.write/gi),
    ),
    invalid: [
      { "src/ui/page/a.tsx": "<p dangerouslySetInnerHTML={{ __html: text }} />" },
      { "src/ui/page/a.ts": "element.innerHTML = text;" },
    ],
    valid: [{ "src/ui/page/a.tsx": "<p>{text}</p>" }],
  },
  {
    title: "the folders of pure code do not use the runtime",
    check: forEachFile(/^src\/(raft|base|trace|ui\/portable|etcd\/store)\/.*\.ts$/, (text) =>
      findAll(stripCommentsAndStrings(text), RUNTIME_USE),
    ),
    invalid: [
      { "src/raft/a.ts": "const now = Date.now();" },
      { "src/raft/a.ts": "const t = setTimeout(f, 1);" },
      { "src/base/a.ts": "const b = Buffer.alloc(1);" },
      { "src/base/a.ts": 'import { crc32 } from "node:zlib";' },
      { "src/raft/a.ts": "const r = Math.random();" },
      { "src/etcd/store/a.ts": "const now = Date.now();" },
      { "src/trace/a.ts": "const now = performance.now();" },
    ],
    valid: [
      { "src/raft/a.ts": "// A comment may mention Date.now().\nconst process1 = 1;" },
      { "src/node/a.ts": "const b = Buffer.alloc(1);" },
    ],
  },
  {
    title: "src/cli loads src/etcd only on demand",
    check: forEachFile(/^src\/cli\/.*\.ts$/, (text) =>
      findAll(text, /^(import|export) (?!type )[^;]*\.\.\/etcd\/[^;]*;/gm),
    ),
    invalid: [{ "src/cli/a.ts": 'import {\n  a,\n  type B,\n} from "../etcd/run.ts";' }],
    valid: [
      { "src/cli/a.ts": 'import type { A } from "../etcd/run.ts";' },
      { "src/cli/a.ts": 'const { a } = await import("../etcd/run.ts");' },
    ],
  },
  {
    title: "src/cli loads the web page only on demand",
    check: forEachFile(/^src\/cli\/(?!ui\/).*\.ts$/, (text) =>
      findAll(text, /^import (?!type )[^;]*\/ui\/(html|server|serve-page)\.ts";/gm),
    ),
    invalid: [{ "src/cli/commands/a.ts": 'import { a } from "../ui/serve-page.ts";' }],
    valid: [{ "src/cli/commands/a.ts": 'const { a } = await import("../../ui/html.ts");' }],
  },
  {
    title: "code that the simulator runs uses no function that Node 20 lacks",
    check: forEachFile(
      /^src\/(?!(cli|http|bench|supervisor|os\/posix|etcd\/transport)\/).*\.tsx?$/,
      (text) =>
        findAll(
          stripCommentsAndStrings(text),
          /\b(Map|Object)\.groupBy|\.withResolvers|Array\.fromAsync/g,
        ),
    ),
    invalid: [{ "src/client/a.ts": "const groups = Map.groupBy(items, keyOf);" }],
    valid: [{ "src/cli/a.ts": "const groups = Map.groupBy(items, keyOf);" }],
  },
];

function checkImport(path: string, specifier: string): string[] {
  const from = topFolderOf(path);
  if (!specifier.startsWith(".")) return checkPackageImport(from, specifier);
  if (!/\.(tsx?|json|md|yml)$/.test(specifier)) return [`${specifier} has no file extension`];
  const target = join(dirname(path), specifier);
  const to = topFolderOf(target);
  if (from === "etcd" && !isAllowedInEtcd(path, target))
    return [`${dirname(path)} must not import ${specifier}`];
  if (from === undefined || to === from) return [];
  if (target === "src/index.ts" && from === "etcd") return [];
  if (target === "package.json" && (from === "cli" || from === "library")) return [];
  if (to === undefined) return [`${specifier} is not in a folder of src`];
  return ALLOWED_IMPORTS[from]?.includes(to) ? [] : [`${from} must not import ${specifier}`];
}

function isAllowedInEtcd(path: string, target: string): boolean {
  const [from, to] = [path, target].map((file) => /^src\/etcd\/(\w+)\//.exec(file)?.[1]);
  if (from === "store" && topFolderOf(target) === "os") return false;
  if (from === undefined || to === undefined || to === from) return true;
  return ALLOWED_ETCD_IMPORTS[from]?.includes(to) ?? false;
}

function checkPackageImport(from: string | undefined, specifier: string): string[] {
  if (/^(node|bun):/.test(specifier)) return [];
  // msgpackr's decoder is pure, and only sees bytes that src/base has already validated.
  if (from === "base" && specifier === "msgpackr/unpack") return [];
  const isPure = from === "raft" || from === "base" || from === "trace";
  return isPure ? [`${from} must not import ${specifier}`] : [];
}

function topFolderOf(path: string): string | undefined {
  return /^src\/(\w+)\//.exec(path)?.[1];
}
