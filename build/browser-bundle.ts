/**
 * Bundles one file for a browser, and prints the code and the licenses of its libraries as JSON.
 *
 *     bun build/browser-bundle.ts src/web/worker/main.ts
 *
 * src/web/bundle.ts runs this script during the build. It is a separate process, because
 * src must not import from this folder, and because the build needs the result while its own
 * bundler runs.
 *
 * The worker's bundle is the only build in which the rules of src/teaching/playground/rules.ts get
 * switches.
 */
import { isBuiltin } from "node:module";
import { basename, dirname, join, relative, resolve } from "node:path";
import type { Bundle } from "../src/web/bundle.ts";
import { REPLACEMENTS } from "../src/web/worker/adapter/replacements.ts";
import { readLicenses } from "./licenses.ts";
import { editingPlugin, insertSwitches, SWITCHED_FILES } from "./source-edits.ts";

const root = resolve(import.meta.dir, "..");
const ADAPTER = "src/web/worker/adapter";

/**
 * Applies the adapter's replacements. It rejects every other runtime module, because Bun would
 * silently replace that with an empty one.
 */
const adapter: Bun.BunPlugin = {
  name: "browser adapter",
  setup(build) {
    const fileNames = Object.keys(REPLACEMENTS).map((name) => basename(name));
    build.onResolve(
      { filter: new RegExp(`^[^.]|(${fileNames.join("|")})$`) },
      ({ path, importer }) => {
        const name = path.startsWith(".") ? inProject(resolve(dirname(importer), path)) : path;
        const replacement = REPLACEMENTS[name];
        if (replacement !== undefined) return { path: join(root, ADAPTER, replacement) };
        if (!isBuiltin(path)) return undefined;
        throw new Error(
          `${inProject(importer)} imports ${path}, which a browser lacks. ` +
            `Move that code to a file that the simulator does not import, or extend ${ADAPTER}.`,
        );
      },
    );
  },
};

function inProject(path: string): string {
  return relative(root, path).replaceAll("\\", "/");
}

const entry = resolve(process.argv[2]!);
const isWorker = basename(dirname(entry)) === "worker";
const { outputs, metafile } = await Bun.build({
  entrypoints: [entry],
  target: "browser",
  // Chromium starts no module worker in a page that was opened from a file.
  ...(isWorker && { format: "iife", banner: '"use strict";' }),
  minify: true,
  metafile: true,
  define: { "process.env.NODE_ENV": '"production"' },
  jsx: { runtime: "automatic", importSource: "preact", development: false },
  plugins: isWorker ? [adapter, editingPlugin(SWITCHED_FILES, insertSwitches)] : [adapter],
});
const bundle: Bundle = {
  code: await outputs[0]!.text(),
  licenses: readLicenses(Object.keys(metafile!.inputs)),
};
await Bun.write(Bun.stdout, JSON.stringify(bundle));
