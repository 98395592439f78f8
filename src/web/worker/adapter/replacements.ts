/** Tells the bundler which modules the adapter replaces. */

/**
 * The file of this folder for each module that differs in the worker. A key is the name of a
 * runtime module, or a path in the project. Any other runtime module fails the build.
 */
export const REPLACEMENTS: Readonly<Record<string, string>> = {
  "node:crypto": "crypto.ts",
  "node:util": "inspect.ts",
  "node:zlib": "zlib.ts",
  "src/client/connect-options.ts": "real-client.ts",
  "src/client/system.ts": "real-client.ts",
  "src/teaching/simulator/switches.ts": "switches.ts",
};
