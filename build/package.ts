/**
 * Compiles the npm package into build/out/package. `npm pack` runs this script first.
 *
 * The JavaScript is bundled, so that the package has no dependencies. As a dependency, msgpackr
 * would also install its native addon, which we never load.
 *
 * The bundle is CommonJS, because Jest and Node.js before 20.19 cannot require an ES module. The ES
 * modules only re-export it, and the entry points share their common code. `RaftError` is therefore
 * one class, however a program loads it.
 *
 * Bundlers get a second copy that consists of ES modules, through the export condition "module",
 * which they apply to both `import` and `require`. If esbuild put the CommonJS code into an ES
 * module, that module would fail at its first `require("node:...")`.
 *
 * The declarations are bundled too. This leaves only the types that the public API mentions, and
 * none of the internal ones that need the types of Bun or Node.js.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { build, type InputOptions } from "rolldown";
import { dts } from "rolldown-plugin-dts";
import manifest from "../package.json";
import { formatLicenses, readLicenses } from "./licenses.ts";

const root = resolve(import.meta.dir, "..");
const OUT_DIRECTORY = join(root, "build", "out", "package");

/** The names of the entry points that package.json exports. Each has the source `src/NAME.ts`. */
const ENTRY_NAMES = Object.values(manifest.exports).flatMap((target) =>
  typeof target === "string" ? [] : basename(target.import, ".js"),
);

const OUTPUT = {
  dir: OUT_DIRECTORY,
  entryFileNames: "[name].cjs",
  chunkFileNames: "chunk-[hash].cjs",
  minifyInternalExports: false,
};

/** The oldest runtime that `engines` in package.json allows. Newer syntax is compiled down. */
const TARGET = "node20.15";
const RUNTIME_MODULES = /^(node|bun):/;

/** Bundles the JavaScript, and returns the paths of the files that it includes. */
async function bundleJavaScript(): Promise<readonly string[]> {
  const input: InputOptions = {
    cwd: root,
    input: entryFiles(".ts"),
    external: RUNTIME_MODULES,
    platform: "node",
    transform: { target: TARGET },
  };
  const esModuleNames = { entryFileNames: "[name].mjs", chunkFileNames: "chunk-[hash].mjs" };
  // The polyfill uses `import.meta`, which would fail in a user's CommonJS bundle.
  await build({ ...input, output: { ...OUTPUT, ...esModuleNames, polyfillRequire: false } });
  const { output } = await build({ ...input, output: { ...OUTPUT, format: "cjs", strict: true } });
  for (const file of output)
    if (file.type === "chunk" && file.isEntry) writeEsModule(file.name, file.exports);
  return output.flatMap((file) => (file.type === "chunk" ? file.moduleIds : []));
}

/** Returns the path of each entry point's file with the given extension, by the entry's name. */
function entryFiles(extension: string): Record<string, string> {
  return Object.fromEntries(ENTRY_NAMES.map((name) => [name, `src/${name}${extension}`]));
}

/** Writes the ES module that re-exports a CommonJS entry point, and that module's declarations. */
function writeEsModule(name: string, exports: readonly string[]): void {
  const source = `from "./${name}.cjs";\n`;
  writeFileSync(join(OUT_DIRECTORY, `${name}.js`), `export { ${exports.join(", ")} } ${source}`);
  writeFileSync(join(OUT_DIRECTORY, `${name}.d.ts`), `export * ${source}`);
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
      input: entryFiles(".d.ts"),
      external: RUNTIME_MODULES,
      treeshake: { moduleSideEffects: false },
      // The inputs are declarations already, so the generator has nothing to do.
      plugins: [
        dts({ cwd: directory, tsconfig: false, generator: "oxc", dtsOnly: true }),
        {
          name: "typescript-before-5.7",
          // Typed arrays had no type parameter then. This argument is the default anyway.
          renderChunk: (code) => code.replaceAll("Array<ArrayBufferLike>", "Array"),
        },
      ],
      output: {
        ...OUTPUT,
        // Many projects compile against libraries without `Error.cause` or `Symbol.asyncDispose`.
        postBanner: '/// <reference lib="es2022" />\n/// <reference lib="esnext.disposable" />',
      },
    });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

rmSync(OUT_DIRECTORY, { recursive: true, force: true });
const licenses = readLicenses(await bundleJavaScript());
writeFileSync(join(OUT_DIRECTORY, "THIRD-PARTY-LICENSES.txt"), formatLicenses(licenses));
await bundleDeclarations();
