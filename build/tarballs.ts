/**
 * Packs the npm packages. As a script, it packs the three that this machine needs.
 *
 *     bun build/tarballs.ts                  write them into build/out/npm
 *     bun build/tarballs.ts --out DIR        write them into DIR
 *     bun build/tarballs.ts --no-executable  pack only the other two
 *     bun build/tarballs.ts --for-registry   pack them as `npm publish` needs them
 */
import { execSync, execFileSync } from "node:child_process";
import { chmodSync, cpSync, mkdirSync, mkdtempSync, readFileSync } from "node:fs";
import { rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import manifest from "../package.json";
import { shellQuote } from "../src/base/text.ts";
import { executableNameOf, hostTarget, platformPackageOf } from "../src/base/os/npm.ts";
import { SERVER_PACKAGE, TARGETS } from "../src/base/os/npm.ts";
import { runBuildScript } from "../src/base/os/build-script.ts";
import { defaultOutputPath } from "./build.ts";

const root = resolve(import.meta.dir, "..");
const { version, license, type, engines } = manifest;

/**
 * The advice for an installation of the server's package, for which npm looks up every platform in
 * the registry. The commands omit the option, because it fails if a project's other dependencies
 * are not in npm's cache.
 */
const OFFLINE_ADVICE = "Without a network, add `--offline`, or npm waits for minutes.";

/** The paragraphs that replace `{installation}` in the pages of a release's own files. */
const INSTALL_FROM_FILES = {
  client: `Install it from the file of a release:

${formatInstallCommand("./raft-lan-{version}.tgz")}`,
  server: `Install three files of a release.
The last has the executable, so choose the one for your platform.
${OFFLINE_ADVICE}

${formatInstallCommand("./raft-lan-{version}.tgz ./raft-lan-server-{version}.tgz ./raft-lan-linux-x64-{version}.tgz")}

Keep the files in your project, because \`npm ci\` reads them again. For a project that runs on
several platforms, see \`npx raft-lan-server help library\`.`,
};

/**
 * The paragraphs that replace `{installation}` in the pages for a registry. No other page may
 * install by name until the project owns the names.
 */
const INSTALL_BY_NAME = {
  client: formatInstallCommand(manifest.name),
  server: `This command also installs the executable for your platform:

${formatInstallCommand(`${manifest.name} ${SERVER_PACKAGE}`)}`,
};

/**
 * Compiles and packs `raft-lan` and `raft-lan-server` into `out`. Returns the tarballs' paths.
 *
 * @param isForRegistry - Makes the pages install by name, and makes npm download the executable's
 *   package with the server. Otherwise, the user installs each package from its file. See "The npm
 *   packages" in README.md for the reasons.
 */
export function packLibraries(out: string, isForRegistry: boolean): string[] {
  execFileSync(process.execPath, ["build/package.ts"], { cwd: root, stdio: "pipe" });
  const { name, description, main, types, typesVersions, exports } = manifest;
  const client = { name, description, type, main, types, typesVersions, exports, engines };
  const forEachPlatform = (value: unknown) =>
    Object.fromEntries(TARGETS.map((target) => [platformPackageOf(target), value]));
  const server = {
    name: SERVER_PACKAGE,
    description: "The raft command, and startNode for Node.js and Bun",
    type,
    bin: { raft: "raft.cjs" },
    main: "./server.cjs",
    types: "./server.d.cts",
    exports: {
      ".": { import: "./server.js", default: "./server.cjs" },
      "./package.json": "./package.json",
    },
    engines,
    // A peer is the program's own installation of the client, from which the server takes errors.
    peerDependencies: { [name]: version, ...(!isForRegistry && forEachPlatform(version)) },
    // npm checks the version of an optional peer, but never installs one by itself.
    ...(isForRegistry
      ? { optionalDependencies: forEachPlatform(version) }
      : { peerDependenciesMeta: forEachPlatform({ optional: true }) }),
  };
  const copy = (from: string, to: string) => cpSync(join(root, from), to, { recursive: true });
  const installation = isForRegistry ? INSTALL_BY_NAME : INSTALL_FROM_FILES;
  return [
    pack(client, readPage("client.md", installation.client), out, (directory) => {
      copy("build/out/package", join(directory, dirname(main)));
    }),
    pack(server, readPage("server.md", installation.server), out, (directory) => {
      copy("build/out/server-package", directory);
      chmodSync(join(directory, server.bin.raft), 0o755);
    }),
  ];
}

/** Packs the executable for one of `TARGETS` into `out`. Returns the tarball's path. */
export function packExecutable(
  { target, executable, licenses }: Record<"target" | "executable" | "licenses", string>,
  out: string,
): string {
  const [system, cpu, libc = "glibc"] = target.split("-");
  const fields = {
    name: platformPackageOf(target),
    description: `The raft executable for ${target}, which ${SERVER_PACKAGE} runs`,
    // The executable contains the Bun runtime, parts of which have other licenses.
    license: "SEE LICENSE IN LICENSES.txt",
    os: [system === "windows" ? "win32" : system],
    cpu: [cpu],
    ...(system === "linux" && { libc: [libc] }),
    // Yarn would otherwise leave the file inside a zip archive, where it cannot run.
    preferUnplugged: true,
  };
  return pack(fields, readPage("executable.md"), out, (directory) => {
    const file = join(directory, executableNameOf(target));
    cpSync(executable, file, { dereference: true });
    chmodSync(file, 0o755);
    writeFileSync(join(directory, "LICENSES.txt"), licenses);
  });
}

/**
 * Packs a temporary directory that `addFiles` fills, and returns the tarball's path.
 *
 * @param fields - The contents of package.json, without the version.
 * @param readme - The text of README.md, in which `{name}` and `{version}` are replaced.
 */
function pack(
  { name, ...fields }: { readonly name: string },
  readme: string,
  out: string,
  addFiles: (directory: string) => void,
): string {
  const directory = mkdtempSync(join(tmpdir(), "raft-tarball-"));
  try {
    addFiles(directory);
    const repository = "repository" in manifest ? manifest.repository : undefined;
    const json = JSON.stringify({ name, version, license, repository, ...fields }, null, 2);
    writeFileSync(join(directory, "package.json"), `${json}\n`);
    const text = readme.replaceAll("{name}", name).replaceAll("{version}", version);
    writeFileSync(join(directory, "README.md"), text);
    cpSync(join(root, "LICENSE"), join(directory, "LICENSE"));
    mkdirSync(out, { recursive: true });
    // On Windows, only a shell can start npm.
    const command = `npm pack --loglevel=error --pack-destination ${shellQuote(out, process.platform)}`;
    execSync(command, { cwd: directory, stdio: "pipe" });
    return join(out, `${name}-${version}.tgz`);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Reads a page in build/npm, and inserts its paragraphs on the installation. */
function readPage(file: string, installation = ""): string {
  return readFileSync(join(root, "build/npm", file), "utf8").replace(
    "{installation}",
    installation,
  );
}

function formatInstallCommand(packages: string): string {
  return ["```sh", `npm install ${packages}`, "```"].join("\n");
}

function main(): void {
  const { values } = parseArgs({
    options: {
      out: { type: "string", default: join(root, "build/out/npm") },
      "no-executable": { type: "boolean", default: false },
      "for-registry": { type: "boolean", default: false },
    },
  });
  const out = resolve(values.out);
  const files = packLibraries(out, values["for-registry"]);
  if (!values["no-executable"]) {
    const licenses = runBuildScript("executable-licenses.ts");
    const executable = defaultOutputPath();
    files.push(packExecutable({ target: hostTarget(), executable, licenses }, out));
  }
  const paths = files.map((file) => shellQuote(file, process.platform)).join(" ");
  console.log(`To install the packages, run this in your project:\n    npm install ${paths}`);
  console.log(OFFLINE_ADVICE);
}

if (import.meta.main) main();
