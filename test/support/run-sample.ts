/** Runs a program of the guides inside a test, so that it can use a simulated cluster. */

import { compileFunction } from "node:vm";

/**
 * Runs JavaScript code with top-level `await`, and resolves when it has ended.
 *
 * @param scope - The values that replace the code's imports and global variables, by name.
 */
export function runSample(code: string, scope: Readonly<Record<string, unknown>>): Promise<void> {
  const body = `return (async () => {\n${code.replaceAll(/^import .*$/gm, "")}\n})();`;
  const run = compileFunction(body, Object.keys(scope)) as (...args: unknown[]) => Promise<void>;
  return run(...Object.values(scope));
}
