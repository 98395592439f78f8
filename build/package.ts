/**
 * Compiles the client into build/out/package, and `startNode` and the `raft` command into
 * build/out/server-package. tarballs.ts runs this script, and packs the results.
 *
 * The JavaScript is bundled, so that the client has no dependencies. As a dependency, msgpackr
 * would also install its native addon, which we never load. The server imports `RaftError` from the
 * client, and repeats whatever else it needs, because keys and options are plain data.
 *
 * The client exists twice. `require` gets CommonJS, because Jest has its own module loader, which
 * in version 30 can require an ES module only if Node.js runs with `--experimental-vm-modules`.
 * `import` gets ES modules, and so do bundlers, which apply the export condition "module" to both
 * `import` and `require`. If esbuild put the CommonJS code into an ES module, that module would
 * fail at its first `require("node:...")`.
 *
 * "module" and "import" must name the same file, because Nuxt ships the former, and Node.js then
 * loads the latter. A program can load both copies, so `RaftError` recognizes the errors of either.
 *
 * The server is CommonJS, with an ES module that only re-exports it.
 *
 * The declarations are bundled too. This leaves only the types that the public API mentions, and
 * none of the internal ones that need the types of Bun or Node.js.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { build, type InputOptions, type OutputChunk, type Plugin } from "rolldown";
import { dts } from "rolldown-plugin-dts";
import manifest from "../package.json";
import { formatLicenses, readLicenses } from "./licenses.ts";

const root = resolve(import.meta.dir, "..");
const CLIENT_DIRECTORY = join(root, "build", "out", "package");
const SERVER_DIRECTORY = join(root, "build", "out", "server-package");

/** The names of the entry points that package.json exports. Each has the source `src/NAME.ts`. */
const ENTRY_NAMES = Object.values(manifest.exports).flatMap((target) =>
  typeof target === "string" ? [] : basename(target.import, ".mjs"),
);

/** The oldest version of Node.js that `engines` in package.json allows. */
const MIN_NODE_VERSION = Number(/\d+/.exec(manifest.engines.node)![0]);

/**
 * The first statement of the client. npm only warns of an older Node.js, on which a program would
 * later fail at some missing function.
 */
const VERSION_CHECK = `
  if (!process.versions.bun && parseInt(process.versions.node) < ${MIN_NODE_VERSION})
    throw new Error("${manifest.name} needs Node.js ${MIN_NODE_VERSION} or later, but this is " +
      process.version);`;

const OUTPUT = {
  entryFileNames: "[name].cjs",
  chunkFileNames: "chunk-[hash].cjs",
  minifyInternalExports: false,
};

const RUNTIME_MODULES = /^(node|bun):/;

const INPUT: InputOptions = {
  cwd: root,
  external: RUNTIME_MODULES,
  platform: "node",
  transform: { target: `node${MIN_NODE_VERSION}` },
};

/** Makes the server throw the `RaftError` of the client's CommonJS copy. */
const importErrorsFromClient: Plugin = {
  name: "import-errors-from-client",
  resolveId: (source, importer = root) =>
    resolve(importer, "..", source) === join(root, "src", "client", "errors.ts")
      ? { id: manifest.name, external: true }
      : null,
};

/** Writes the JavaScript of the client package into the directory `dir`. */
export async function bundleClient(dir: string): Promise<void> {
  const input = { ...INPUT, input: entryFiles(ENTRY_NAMES, ".ts") };
  const esModuleNames = { entryFileNames: "[name].mjs", chunkFileNames: "chunk-[hash].mjs" };
  // The polyfill uses `import.meta`, which would fail in a user's CommonJS bundle.
  const output = { ...OUTPUT, ...esModuleNames, dir, polyfillRequire: false, intro: VERSION_CHECK };
  await build({ ...input, output });
  await bundleCommonJs(input, dir);
}

async function bundleServer(): Promise<void> {
  const input = { ...INPUT, input: entryFiles(["server"], ".ts") };
  const plugins = [importErrorsFromClient];
  const [server] = await bundleCommonJs({ ...input, plugins }, SERVER_DIRECTORY);
  const esModule = `export { ${server!.exports.join(", ")} } from "./server.cjs";\n`;
  writeFileSync(join(SERVER_DIRECTORY, "server.js"), esModule);
  // The command is a bundle of its own, because it starts sooner without the client.
  const file = join(SERVER_DIRECTORY, "raft.cjs");
  await build({
    ...INPUT,
    input: "src/npm/launcher.ts",
    output: { file, format: "cjs", strict: true, postBanner: "#!/usr/bin/env node" },
  });
}

/** Writes the CommonJS bundle and the licenses of the libraries in it. Returns its entry points. */
async function bundleCommonJs(input: InputOptions, dir: string): Promise<OutputChunk[]> {
  const output = { ...OUTPUT, dir, format: "cjs", strict: true, intro: VERSION_CHECK } as const;
  const built = await build({ ...input, output });
  const chunks = built.output.filter((file) => file.type === "chunk");
  const licenses = readLicenses(chunks.flatMap(({ moduleIds }) => moduleIds));
  writeFileSync(join(dir, "THIRD-PARTY-LICENSES.txt"), formatLicenses(licenses));
  return chunks.filter(({ isEntry }) => isEntry);
}

/** Returns the path of each entry point's file with the given extension, by the entry's name. */
function entryFiles(names: readonly string[], extension: string): Record<string, string> {
  return Object.fromEntries(names.map((name) => [name, `src/${name}${extension}`]));
}

/** Generates the declarations without the members that are marked as internal, and bundles them. */
async function generateDeclarations(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "raft-declarations-"));
  try {
    const tsc = [process.execPath, "run", "tsc", "-p", "build/tsconfig.package.json"];
    const run = Bun.spawnSync([...tsc, "--outDir", directory], { cwd: root });
    if (run.exitCode !== 0) throw new Error(`tsc failed:\n${run.stdout}${run.stderr}`);
    await bundleDeclarations(directory, ENTRY_NAMES, CLIENT_DIRECTORY, ".d.mts");
    await bundleDeclarations(directory, ["server"], SERVER_DIRECTORY, ".d.ts");
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Writes the declarations for CommonJS, and re-exports them in files for the ES modules. */
async function bundleDeclarations(
  cwd: string,
  names: readonly string[],
  dir: string,
  esModuleExtension: string,
) {
  for (const name of names)
    writeFileSync(join(dir, name + esModuleExtension), `export * from "./${name}.cjs";\n`);
  await build({
    cwd,
    input: entryFiles(names, ".d.ts"),
    external: RUNTIME_MODULES,
    treeshake: { moduleSideEffects: false },
    // The inputs are declarations already, so the generator has nothing to do.
    plugins: [
      dts({ cwd, tsconfig: false, generator: "oxc", dtsOnly: true }),
      {
        name: "typescript-before-5.7",
        // Typed arrays had no type parameter then. This argument is the default anyway.
        renderChunk: (code) => code.replaceAll("Array<ArrayBufferLike>", "Array"),
      },
    ],
    output: {
      ...OUTPUT,
      dir,
      // Many projects compile against libraries without `Error.cause` or `Symbol.asyncDispose`.
      postBanner: '/// <reference lib="es2022" />\n/// <reference lib="esnext.disposable" />',
    },
  });
}

if (import.meta.main) {
  for (const directory of [CLIENT_DIRECTORY, SERVER_DIRECTORY])
    rmSync(directory, { recursive: true, force: true });
  await bundleClient(CLIENT_DIRECTORY);
  await bundleServer();
  await generateDeclarations();
}
