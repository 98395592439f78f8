/** Rules about code that oxlint cannot express. `build/architecture.ts` has the others. */

import { forEachFile, type Rule } from "./rule.ts";
import { findAll, stripCommentsAndStrings } from "./source-text.ts";

/** The rules. oxlint's `no-restricted-imports` does not distinguish static and dynamic imports. */
export const SYNTAX_RULES: readonly Rule[] = [
  {
    title: "the commands of src/kv load the store only on demand",
    check: forEachFile(/^src\/kv\/commands\/.*\.ts$/, (text) =>
      findAll(text, /^(import|export) (?!type )[^;]*"\.\.\/(run|etcd|server|store)[^;]*;/gm),
    ),
    invalid: [{ "src/kv/commands/a.ts": 'import {\n  a,\n  type B,\n} from "../run.ts";' }],
    valid: [
      { "src/kv/commands/a.ts": 'import type { A } from "../run.ts";' },
      { "src/kv/commands/a.ts": 'const { a } = await import("../run.ts");' },
    ],
  },
  {
    title: "other folders load the web page only on demand",
    check: forEachFile(/^src\/(?!web\/|main\/help\/).*\.ts$/, (text) =>
      findAll(text, /^import (?!type )[^;]*\/web\/(html|server|commands\/serve-page)\.ts";/gm),
    ),
    invalid: [{ "src/teaching/a.ts": 'import { a } from "../web/commands/serve-page.ts";' }],
    valid: [{ "src/teaching/a.ts": 'const { a } = await import("../web/html.ts");' }],
  },
  {
    title: "code that the simulator runs does not read the clock with new Date()",
    check: forEachFile(
      /^src\/(?!docs\/examples\/|web\/page\/|base\/os\/clock\.ts).*\.tsx?$/,
      (text) => findAll(stripCommentsAndStrings(text), /\bnew Date\(\)/g),
    ),
    invalid: [{ "src/client/a.ts": "const now = new Date();" }],
    valid: [{ "src/client/a.ts": "const time = new Date(timeMs);" }],
  },
  {
    title: "no code asks whether it runs in a browser, because the adapter hides the differences",
    check: forEachFile(/^src\/.*\.tsx?$/, (text) =>
      findAll(
        stripCommentsAndStrings(text),
        /\btypeof (window|document|self|navigator|importScripts|process|Buffer)\s*[!=]=|\bin globalThis\b|\bprocess\.browser\b|WorkerGlobalScope|\buserAgent\b/g,
      ),
    ),
    invalid: [
      { "src/node/a.ts": 'if (typeof window !== "undefined") return;' },
      { "src/teaching/simulator/a.ts": 'const isWorker = "importScripts" in globalThis;' },
    ],
    valid: [{ "src/network/transport/a.ts": "const window = 4;" }],
  },
  {
    title: "only fileURLToPath and pathToFileURL convert between URLs and paths",
    // A URL encodes spaces and accents. Only the web page needs the path of a URL as it is.
    check: forEachFile(/^(?!src\/web\/page\/).*\.tsx?$/, (text) => [
      ...findAll(stripCommentsAndStrings(text), /[.]pathname\b|\bimport\.meta\.url\.\w+/g),
      ...findAll(text, /\bfile:\/\/(\$\{|" \+)/g),
    ]),
    invalid: [
      { "test/a.ts": 'const path = new URL("a.txt", import.meta.url).pathname;' },
      { "build/a.ts": "const path = import.meta.url.slice(7);" },
      { "test/a.ts": `const url = "${"file"}://" + path;` },
    ],
    valid: [{ "test/a.ts": 'const path = fileURLToPath(new URL("a.txt", import.meta.url));' }],
  },
  {
    title: "the web page never inserts text as HTML",
    check: forEachFile(/^src\/web\/page\/.*\.tsx?$/, (text) =>
      findAll(text, /(inner|outer|insertAdjacent)HTML|document\.write/gi),
    ),
    invalid: [
      { "src/web/page/a.tsx": "<p dangerouslySetInnerHTML={{ __html: text }} />" },
      { "src/web/page/a.ts": "element.innerHTML = text;" },
    ],
    valid: [{ "src/web/page/a.tsx": "<p>{text}</p>" }],
  },
];
