/**
 * Compiles the npm package into build/out/package. `npm pack` runs this script first.
 *
 * The JavaScript is bundled, so that the package has no dependencies. The library needs only
 * msgpackr, but installing that would also install its native addon, which we never load. The two
 * entry points share their common code, so `RaftError` is the same class in both.
 *
 * The declarations are bundled too. This leaves only the types that the public API mentions, and
 * none of the internal ones that need the types of Bun or Node.js.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { build } from "rolldown";
import { dts } from "rolldown-plugin-dts";

const root = resolve(import.meta.dir, "..");
const OUT_DIRECTORY = join(root, "build", "out", "package");

const OUTPUT = {
  dir: OUT_DIRECTORY,
  chunkFileNames: "chunk-[hash].js",
  minifyInternalExports: false,
};

/** The oldest runtime that `engines` in package.json allows. Newer syntax is compiled down. */
const TARGET = "node20.15";
const RUNTIME_MODULES = /^(node|bun):/;

/** Bundles the JavaScript, and returns the names of the packages that it includes. */
async function bundleJavaScript(): Promise<readonly string[]> {
  const { output } = await build({
    cwd: root,
    input: { index: "src/index.ts", server: "src/server.ts" },
    external: RUNTIME_MODULES,
    platform: "node",
    transform: { target: TARGET },
    output: OUTPUT,
  });
  const modules = output.flatMap((file) => (file.type === "chunk" ? file.moduleIds : []));
  const packageOf = (path: string) =>
    /.*\/node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path.replaceAll("\\", "/"))?.[1] ?? [];
  return [...new Set(modules.flatMap(packageOf))].toSorted();
}

/** Generates the declarations without the members that are marked as internal, and bundles them. */
async function bundleDeclarations(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "raft-declarations-"));
  try {
    const tsc = [process.execPath, "run", "tsc", "-p", "build/tsconfig.package.json"];
    const run = Bun.spawnSync([...tsc, "--outDir", directory], { cwd: root });
    if (run.exitCode !== 0) throw new Error(`tsc failed:\n${run.stdout}${run.stderr}`);
    await build({
      cwd: directory,
      input: { index: "src/index.d.ts", server: "src/server.d.ts" },
      external: RUNTIME_MODULES,
      treeshake: { moduleSideEffects: false },
      // The inputs are declarations already, so the generator has nothing to do.
      plugins: [dts({ cwd: directory, tsconfig: false, generator: "oxc", dtsOnly: true })],
      output: {
        ...OUTPUT,
        // `Symbol.asyncDispose` is missing from the libraries that most projects compile against.
        postBanner: '/// <reference lib="esnext.disposable" />',
      },
    });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Writes the licenses of the bundled packages, which must accompany every copy of their code. */
function writeLicenses(packages: readonly string[]): void {
  const notices = packages.map((name) => {
    const license = readFileSync(join(root, "node_modules", name, "LICENSE"), "utf8");
    return `This package contains code from ${name}, under the following license.\n\n${license}`;
  });
  writeFileSync(join(OUT_DIRECTORY, "THIRD-PARTY-LICENSES.txt"), notices.join("\n"));
}

rmSync(OUT_DIRECTORY, { recursive: true, force: true });
writeLicenses(await bundleJavaScript());
await bundleDeclarations();
