/**
 * Lays out the Debian package. The files that are not generated are in the folder `debian`.
 *
 * The package has one unit per node ID instead of a template. Its services therefore have the same
 * names and paths as those of `raft up --print-systemd-unit`, which raft's messages refer to.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { gzipSync } from "node:zlib";
import { version } from "../package.json";
import { formatSystemdUnit } from "../src/cli/up/systemd-unit.ts";
import { serviceName } from "../src/diagnostics/command-suggestions.ts";
import { formatManPage } from "./man-page.ts";

const root = resolve(import.meta.dir, "..");

/** Debian's name for the architecture of each target that gets a package. */
export const DEBIAN_ARCHITECTURES: Readonly<Record<string, string>> = {
  "linux-x64": "amd64",
  "linux-arm64": "arm64",
};

const CLUSTER = "raft";
const NODE_IDS = [1, 2, 3, 4, 5, 6, 7, 8, 9];
const PROGRAMS = new Set(["usr/bin/raft", "usr/share/raft/running-services"]);
const OPTIONS_FILE = "/etc/default/raft";
/** The package's version. A tilde makes dpkg sort a prerelease before its release. */
const DEBIAN_VERSION = version.replaceAll("-", "~");

interface PackageInputs {
  readonly architecture: string;
  /** The path of the compiled executable. */
  readonly executable: string;
  /** The text of `raft help licenses`. */
  readonly licenses: string;
}

/** Writes the directory from which `dpkg-deb --build` creates the package. */
export async function writeDebianTree(
  directory: string,
  { architecture, executable, licenses }: PackageInputs,
): Promise<void> {
  // Debian requires a maintainer's address. The project has none, so use the last committer's.
  const [maintainer, date = ""] = run("git", "log", "-1", "--format=%cn <%ce>%n%cD").split("\n");
  const changelog = `raft (${DEBIAN_VERSION}) stable; urgency=medium\n\n  * See "raft help changelog".\n\n -- ${maintainer}  ${date}\n`;
  const files = Object.entries<string | Buffer>({
    "usr/bin/raft": readFileSync(executable),
    [OPTIONS_FILE.slice(1)]: read("build/debian/default"),
    ...Object.fromEntries(
      NODE_IDS.map((id) => [
        `lib/systemd/system/${serviceName(CLUSTER, id)}.service`,
        formatUnit(id),
      ]),
    ),
    "usr/share/bash-completion/completions/raft": completion("bash"),
    "usr/share/fish/vendor_completions.d/raft.fish": completion("fish"),
    // zsh runs this file at the first Tab, so the file must also perform that completion.
    "usr/share/zsh/vendor-completions/_raft": `#compdef raft\n${completion("zsh")}eval "$_comps[raft]"\n`,
    "usr/share/man/man1/raft.1.gz": gzipSync(await formatManPage(new Date(date)), { level: 9 }),
    "usr/share/doc/raft/changelog.gz": gzipSync(changelog, { level: 9 }),
    "usr/share/doc/raft/copyright": licenses,
    "usr/share/lintian/overrides/raft": read("build/debian/lintian-overrides"),
    "usr/share/raft/running-services": read("build/debian/running-services"),
    "usr/share/raft/alerts.yml": read("src/docs/alerts.yml"),
  });
  const write = (path: string, content: string | Buffer, isProgram = false): void => {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), content, { mode: isProgram ? 0o755 : 0o644 });
  };
  for (const [path, content] of files) write(path, content, PROGRAMS.has(path));
  for (const script of ["postinst", "prerm", "postrm"])
    write(`DEBIAN/${script}`, read(`build/debian/${script}`), true);

  const sums = files.map(
    ([path, content]) => `${Bun.CryptoHasher.hash("md5", content, "hex")}  ${path}\n`,
  );
  const kibibytes = files.reduce((sum, [, { length }]) => sum + Math.ceil(length / 1_024), 0);
  write("DEBIAN/md5sums", sums.join(""));
  write("DEBIAN/conffiles", `${OPTIONS_FILE}\n`);
  write(
    "DEBIAN/control",
    `Package: raft
Version: ${DEBIAN_VERSION}
Architecture: ${architecture}
Maintainer: ${maintainer}
Installed-Size: ${kibibytes}
Depends: libc6 (>= 2.17), passwd
Section: database
Priority: optional
Description: replicated log and key-value store for small clusters
 Makes a few machines on a LAN a Raft cluster with a log, locks and a
 key-value store, which also serves etcd's API.
`,
  );
}

function formatUnit(id: number): string {
  const dataDirectory = `/var/lib/raft/${CLUSTER}/${id}`;
  const configDirectory = `/etc/raft/${CLUSTER}`;
  // With --key-file, a node whose key is missing fails instead of running without authentication.
  const paths = ["--data-dir", dataDirectory, "--key-file", `${configDirectory}/raft.key`];
  const unit = formatSystemdUnit({
    id,
    cluster: CLUSTER,
    command: ["/usr/bin/raft", "up", "--id", String(id), "--cluster", CLUSTER, ...paths],
    environment: [],
    environmentFile: OPTIONS_FILE,
    stateDirectory: dataDirectory,
    dataDirectory,
    closedParent: null,
    configDirectory,
    hasPrivilegedPort: false,
  });
  return `${unit}\n`;
}

/** Returns a completion script. Runs the sources, because the executable may be cross-compiled. */
function completion(shell: string): string {
  return run(process.execPath, "src/main/main.ts", "completion", shell);
}

function run(program: string, ...args: readonly string[]): string {
  return execFileSync(program, args, { cwd: root, encoding: "utf8", stdio: "pipe" });
}

function read(path: string): string {
  return readFileSync(join(root, path), "utf8");
}
