/**
 * A script for `bun --preload`. When the process exits, it prints to standard error the files that
 * were loaded and the runtime's modules that they import, one per line.
 */

import { readFileSync, writeSync } from "node:fs";
import { relative } from "node:path";

process.on("exit", () => {
  const files = Object.keys(require.cache).filter((file) => /\.(ts|[cm]?js)$/.test(file));
  const names = files.flatMap((file) => [
    relative(process.cwd(), file).replaceAll("\\", "/"),
    ...readFileSync(file, "utf8")
      .matchAll(/^import (?!type )[^;]*"((?:node|bun):[^"]+)";/gm)
      .map(([, name]) => name),
  ]);
  writeSync(2, [...new Set(names)].join("\n"));
});
