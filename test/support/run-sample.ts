/** Runs a program of the guides inside a test, so that it can use a simulated cluster. */

import { compileFunction } from "node:vm";

const transpiler = new Bun.Transpiler({ loader: "ts", target: "bun" });

/**
 * Runs TypeScript code with top-level `await`, and resolves when it has ended.
 *
 * @param scope - The values that replace the code's imports and global variables, by name.
 */
export function runSample(code: string, scope: Readonly<Record<string, unknown>>): Promise<void> {
  const javaScript = transpiler.transformSync(code.replaceAll(/^import .*$/gm, ""));
  const body = `return (async () => {\n${javaScript}\n})();`;
  const run = compileFunction(body, Object.keys(scope)) as (...args: unknown[]) => Promise<void>;
  return run(...Object.values(scope));
}
