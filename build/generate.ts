/**
 * `npm run generate`: compiles the `.proto` files to TypeScript. With `--check`, it changes nothing
 * and fails if a committed file differs from the result.
 */
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, readFileSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";

const root = resolve(import.meta.dir, "..");
const source = join(root, "src/formats/kv/proto");
const out = join(root, "build/out/proto");
const bin = (name: string) => join(root, "node_modules", ".bin", name);

const opt = ["target=ts", "import_extension=ts", "erasable_syntax=true"];
const template = {
  version: "v2",
  clean: true,
  plugins: [{ local: bin("protoc-gen-es"), out, opt }],
};
execFileSync(bin("buf"), ["generate", "--template", JSON.stringify(template)], {
  cwd: source,
  env: { ...process.env, BUF_CACHE_DIR: join(root, "build/out/buf-cache") },
  stdio: "inherit",
});

if (!process.argv.includes("--check")) cpSync(out, source, { recursive: true });
for (const name of readdirSync(out)) {
  const path = join(source, name);
  if (existsSync(path) && readFileSync(path).equals(readFileSync(join(out, name)))) continue;
  console.error(`${path} does not match its .proto file. To update it, run:\n  npm run generate`);
  process.exitCode = 1;
}
