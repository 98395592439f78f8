/**
 * Prints the text of `raft help licenses`: the notices of raft, of the packages in the program, the
 * page and the worker, and of the Bun runtime.
 */
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { PAGE_LICENSES } from "../src/web/html.ts";
import { formatLicenses, readLicenses, readStandardLicense } from "./licenses.ts";

const root = resolve(import.meta.dir, "..");

/** The licenses of Bun's parts, whose notices lack the text, as SPDX identifiers. */
const RUNTIME_LICENSES = [
  "MIT",
  "LGPL-2.0",
  "LGPL-2.1",
  "GPL-2.0",
  "Apache-2.0",
  "BSD-2-Clause",
  "BSD-3-Clause",
  "Zlib",
  "Unicode-3.0",
  "IJG",
  "libpng-2.0",
  "ISC",
  "MPL-2.0",
  "OpenSSL",
];

function read(path: string): string {
  return readFileSync(join(root, path), "utf8");
}

/**
 * Returns what raft adds to Bun's own notice.
 *
 * @throws {Error} If the additions were written for another version of Bun.
 */
function readRuntimeAdditions(): string {
  const additions = read("build/bun-notice.txt");
  if (additions.startsWith(`Additions for Bun ${Bun.version}\n`)) return additions;
  throw new Error(
    `cannot embed Bun ${Bun.version}: build/bun-notice.txt is for another version. Compare it ` +
      "with the sources that it names, and then update its first lines.",
  );
}

/** Returns Bun's own notice, which only the package bun-types has, with raft's additions. */
function formatRuntimeNotice(): string {
  const { version } = JSON.parse(read("node_modules/bun-types/package.json")) as {
    version: string;
  };
  const notice = read("node_modules/bun-types/docs/project/license.mdx")
    .replace(/^---[^]*?---\s*/, "")
    .replaceAll(/([ -])\1{3,}/g, "$1");
  return `This executable contains the Bun runtime. Bun statically links JavaScriptCore
and other parts of WebKit, which are under the GNU Library General Public
License, version 2 or later, and TinyCC, which is under the GNU Lesser General
Public License, version 2.1. Both texts are below. The source code, with the
copyright notices of its parts, is at these commits:

  https://github.com/oven-sh/bun     ${Bun.revision}
  https://github.com/oven-sh/WebKit  ${process.versions["webkit"]}
  https://github.com/oven-sh/tinycc  ${process.versions["tinycc"]}

You may modify these libraries, link raft with the result, and reverse engineer
raft to debug your changes. To do so:

  1. Check out that commit of Bun, and build it as described below.
  2. In raft's source code, run "npm ci".
  3. There, run "/path/to/your/bun build/build.ts --force --jit". The
     executable build/out/raft then contains the runtime that ran this command.

The following notice is docs/project/license.mdx of the npm package
bun-types ${version}.

${notice}
${readRuntimeAdditions()}`;
}

const { metafile } = await Bun.build({
  entrypoints: [join(root, "src/main/main.ts")],
  target: "bun",
  splitting: true,
  metafile: true,
});
const licenses = {
  raft: read("LICENSE"),
  ...readLicenses(Object.keys(metafile!.inputs)),
  ...PAGE_LICENSES,
  [`Bun ${Bun.version}`]: formatRuntimeNotice(),
  "ICU (part of Bun), as distributed with Node.js 20": read("build/bun-icu.LICENSE"),
  "TypeScript (part of Bun), from its npm package": read(
    "node_modules/typescript/NOTICE.txt",
  ).replaceAll("\r", ""),
  ...Object.fromEntries(
    RUNTIME_LICENSES.map((id) => [
      `${id} (standard text, for parts of Bun)`,
      readStandardLicense(id),
    ]),
  ),
};
await Bun.write(Bun.stdout, formatLicenses(licenses));
