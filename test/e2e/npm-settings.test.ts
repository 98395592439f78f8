/** Tests that the project installs and builds with the settings that users commonly give npm. */

import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { devDependencies, engines } from "../../package.json";
import { root } from "../support/guides.ts";
import { runTool } from "../support/package/project-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

/** Copies files and folders of the project into a temporary directory, and returns its path. */
function copyOf(paths: readonly string[]): string {
  const directory = temporaryDirectory("npm");
  for (const path of paths) cpSync(join(root, path), join(directory, path), { recursive: true });
  return directory;
}

/** Runs npm in a copy of the project, with a user's .npmrc and variables. Returns its output. */
function runNpm(args: string[], npmrc: string, variables: Record<string, string> = {}): string {
  const cwd = copyOf(["package.json", "package-lock.json", ".npmrc"]);
  const HOME = temporaryDirectory("home");
  writeFileSync(join(HOME, ".npmrc"), npmrc);
  const env = { ...process.env, HOME, ...variables };
  return execFileSync("npm", args, { cwd, env, encoding: "utf8" });
}

/** Returns the packages that `npm ci` would install for a user. It uses no network. */
function listInstallation(npmrc = "", variables: Record<string, string> = {}): string[] {
  const output = runNpm(["ci", "--dry-run", "--offline", "--ignore-scripts"], npmrc, variables);
  return (output.match(/^add .*/gm) ?? []).toSorted();
}

describe("npm ci", () => {
  const OMITTING_SETTINGS: [name: string, value: string][] = [
    ["legacy-peer-deps", "true"],
    ["omit", "dev"],
    ["omit", "optional"],
    ["omit", "peer"],
    ["optional", "false"],
    ["production", "true"],
  ];

  let defaultPackages: string[];
  function expectDefault(packages: string[]): void {
    defaultPackages ??= listInstallation();
    expect(packages).toContain(`add bun ${devDependencies.bun}`);
    expect(packages).toEqual(defaultPackages);
  }

  it.each<[string, string]>([...OMITTING_SETTINGS, ["install-strategy", "linked"]])(
    "installs the same packages if the user's .npmrc has %s=%s",
    (name, value) => expectDefault(listInstallation(`${name}=${value}\n`)),
  );

  it.each(OMITTING_SETTINGS)("installs the same packages if a variable sets %s=%s", (name, value) =>
    expectDefault(listInstallation("", { [`npm_config_${name.replaceAll("-", "_")}`]: value })),
  );
});

describe("the project's .npmrc", () => {
  // The dry runs cannot show this for peers, because our lockfile marks no package as a peer. After
  // npm 11.6 has rewritten the lockfile, it marks several that we need.
  it("lets npm omit no kind of dependency, even if the user's .npmrc omits all", () => {
    const npmrc = "omit[]=dev\nomit[]=optional\nomit[]=peer\n";
    expect(runNpm(["config", "get", "omit"], npmrc).trim()).toBe("");
  });

  it("stops npm ci and names the required version if Node.js is older", () => {
    const cwd = copyOf([".npmrc"]);
    // This Node.js cannot pose as an older one, so the copy requires a later one.
    for (const file of ["package.json", "package-lock.json"]) {
      const text = readFileSync(join(root, file), "utf8");
      writeFileSync(join(cwd, file), text.replace(`"node": "${engines.node}"`, '"node": ">=999"'));
    }
    const args = ["ci", "--dry-run", "--offline", "--ignore-scripts"];
    const { status, stderr } = spawnSync("npm", args, { cwd, encoding: "utf8" });
    expect(stderr).toContain('Required: {"node":">=999"}');
    expect(status).toBe(1);
  });
});

describe("the build", () => {
  // pnpm and `install-strategy=linked` put only those packages into the top of node_modules.
  it("needs only the packages that package.json declares", () => {
    const scripts = new Bun.Glob("build/*").scanSync(root);
    const manifests = ["package.json", "package-lock.json", "tsconfig.json"];
    const directory = copyOf(["src", "LICENSE", ...manifests, ...scripts]);
    for (const name of Object.keys(devDependencies)) {
      const link = join(directory, "node_modules", name);
      mkdirSync(dirname(link), { recursive: true });
      symlinkSync(join(root, "node_modules", name), link, "junction");
    }
    const build = () => runTool(process.execPath, ["build/build.ts", "--jit"], directory);
    expect(build).not.toThrow();
  });
});
