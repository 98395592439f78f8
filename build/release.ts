/** Creates the files of a release. `npm run release -- --help` lists the options. */
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { version } from "../package.json";
import { executableNameOf, TARGETS } from "../src/base/os/npm.ts";
import { runBuildScript } from "../src/base/os/build-script.ts";
import { buildTarget, parseTargets } from "./build.ts";
import { DEBIAN_ARCHITECTURES, writeDebianTree } from "./debian-package.ts";
import { packExecutable, packLibraries } from "./tarballs.ts";

const root = resolve(import.meta.dir, "..");
const RELEASE_TARGETS = [...TARGETS, "npm"];

/** Matches the files of any release, so that a new run deletes nothing else in its directory. */
const RELEASE_FILE =
  /^(raft(-|_|-lan-([a-z][\w-]*-)?)\d+\.\d+\.\d+.*\.(tar\.gz|zip|deb|tgz)|INSTALL\.txt|SHA256SUMS)$/;

const HELP = `Usage: npm run release -- [--targets LIST] [--out DIR] [--for-registry] [--jit]

Creates an archive and an npm tarball for each platform, the Debian packages,
INSTALL.txt and SHA256SUMS. The target "npm" is the tarballs of raft-lan and
raft-lan-server. Needs Git, GNU tar, zip and dpkg-deb. Publishes nothing.

  --targets LIST  Comma-separated targets (default: all)
  --out DIR       The directory, in which earlier release files are replaced
                  (default: build/out/dist)
  --for-registry  Make raft-lan-server download its executable from the
                  registry, and the packages' pages install by name. Use this
                  only for "npm publish".
  --jit           Do not compile Linux x64 ahead of time

Targets:
  ${RELEASE_TARGETS.join("\n  ")}`;

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      targets: { type: "string", default: "all" },
      out: { type: "string", default: join(root, "build/out/dist") },
      "for-registry": { type: "boolean", default: false },
      jit: { type: "boolean", default: false },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (values.help) return console.log(HELP);
  const targets = parseTargets(values.targets, RELEASE_TARGETS);
  for (const target of targets) checkPrograms(target);

  process.umask(0o022);
  const out = resolve(values.out);
  const listFiles = () =>
    readdirSync(out)
      .filter((file) => RELEASE_FILE.test(file))
      .toSorted();
  mkdirSync(out, { recursive: true });
  for (const file of listFiles()) rmSync(join(out, file));

  const licenses = runBuildScript("executable-licenses.ts");
  for (const [index, target] of targets.entries()) {
    console.log(`[${index + 1}/${targets.length}] ${target}`);
    if (target === "npm") packLibraries(out, values["for-registry"]);
    else await packPlatform(target, licenses, out, values.jit);
  }
  const instructions = readFileSync(join(root, "build/release-install.txt"), "utf8");
  writeFileSync(join(out, "INSTALL.txt"), instructions.replaceAll("{version}", version));
  const sums = listFiles().map(
    (file) => `${Bun.CryptoHasher.hash("sha256", readFileSync(join(out, file)), "hex")}  ${file}\n`,
  );
  writeFileSync(join(out, "SHA256SUMS"), sums.join(""));
  console.log(`Created in ${out}:\n  ${listFiles().join("\n  ")}`);
}

/** Throws if a program that packs the target is not installed. */
function checkPrograms(target: string): void {
  const archiver = target.startsWith("windows") ? "zip" : "tar";
  for (const program of [archiver, ...(target in DEBIAN_ARCHITECTURES ? ["dpkg-deb", "git"] : [])])
    if (Bun.which(program) === null)
      throw new Error(
        `cannot pack ${target}: ${program} is missing. Install it, or use --targets.`,
      );
}

/** Compiles one platform, and writes its archive, npm tarball and any Debian package into `out`. */
async function packPlatform(
  target: string,
  licenses: string,
  out: string,
  jit: boolean,
): Promise<void> {
  const name = `raft-${version}-${target}`;
  const isWindows = target.startsWith("windows");
  const staging = mkdtempSync(join(tmpdir(), "raft-release-"));
  try {
    const executable = join(staging, name, executableNameOf(target));
    await buildTarget(target, executable, { jit });
    chmodSync(executable, 0o755);
    writeFileSync(join(staging, name, "LICENSES.txt"), licenses);
    writeFileSync(join(staging, name, "README.txt"), formatReadme(isWindows));
    cpSync(join(root, "src/docs"), join(staging, name, "docs"), { recursive: true });
    console.log("Compressing the archive");
    if (isWindows) run(staging, "zip", "-qrX", join(out, `${name}.zip`), name);
    else run(staging, "tar", "--owner=0", "--group=0", "-czf", join(out, `${name}.tar.gz`), name);
    console.log("Compressing the npm tarball");
    packExecutable({ target, executable, licenses }, out);

    const architecture = DEBIAN_ARCHITECTURES[target];
    if (architecture === undefined) return;
    console.log("Compressing the Debian package");
    await writeDebianTree(join(staging, "debian"), { architecture, executable, licenses });
    run(staging, "dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", "debian", out);
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
}

/** Returns the README of an archive, which tells a new user where to begin. */
function formatReadme(isWindows: boolean): string {
  const raft = isWindows ? String.raw`.\raft.exe` : "./raft";
  return `raft ${version}: a replicated log and key-value store for small clusters

The executable needs no installation. Open a terminal in this directory:

    ${raft} help getting-started    # set up a cluster
    ${raft} help lab                # learn Raft in seven exercises
    ${raft} --help                  # list all commands

The directory docs has the guides as Markdown files. Their links that begin
with ../ refer to the source code, which is not in this archive.
`;
}

function run(cwd: string, program: string, ...args: readonly string[]): void {
  execFileSync(program, args, { cwd, stdio: "pipe" });
}

try {
  await main();
} catch (error) {
  if (!(error instanceof Error)) throw error;
  console.error(`release: ${error.message}`);
  process.exitCode = 1;
}
