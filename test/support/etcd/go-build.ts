/** Compiles programs that use etcd's Go client, from Debian's packages. */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { checkInstalled } from "../programs.ts";

/** The directory in which Debian installs the sources of Go libraries. */
const GOPATH = "/usr/share/gocode";

/** Returns a message that says what to install, or null if such a program can be compiled. */
export function noGoClientReason(): string | null {
  return existsSync(join(GOPATH, "src/go.etcd.io/etcd/clientv3"))
    ? checkInstalled("go", "golang-go")
    : "etcd's Go client is not installed; run 'apt-get install golang-go golang-etcd-server-dev'";
}

/** Compiles the file `source` to the executable `program`, unless that is up to date. */
export async function buildGoProgram(source: string, program: string): Promise<void> {
  const env = { ...process.env, GOPATH, GO111MODULE: "off" };
  await promisify(execFile)("go", ["build", "-o", program, source], { env });
}
