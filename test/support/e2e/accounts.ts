/** Runs the processes of a fixture under several accounts of this machine. Needs root. */
import { spawnSync } from "node:child_process";
import { chmodSync, chownSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { executable, type ProcessFixture, type RunOptions } from "./process-fixture.ts";

/** The user IDs of the accounts. Each is also the ID of the account's only group. */
export const UIDS = { root: 0, ana: 61_001, ben: 61_002, eve: 61_003 } as const;

function switchTo(uid: number): string[] {
  return ["setpriv", `--reuid=${uid}`, `--regid=${uid}`, "--clear-groups"];
}

/** Whether this machine can run the executable under other accounts, and in namespaces. */
export const hasAccounts =
  Bun.which("curl") !== null &&
  spawnSync("unshare", ["-m", ...switchTo(UIDS.ana), "test", "-x", executable]).status === 0;
if (!hasAccounts)
  console.warn("skipped: other accounts (needs root, setpriv, curl, an executable open to all)");

/** The options that run a process under one account. */
export interface Account extends RunOptions {
  /** The account's home directory, which every user may enter. */
  readonly cwd: string;
  readonly wrapper: readonly string[];
  readonly env: Record<string, string>;
}

/** Creates a home directory for the account `name`. */
export function createAccount(fixture: ProcessFixture, name: keyof typeof UIDS): Account {
  const home = join(fixture.directory, name);
  chmodSync(fixture.directory, 0o755);
  for (const directory of [home, join(home, "raft")]) {
    mkdirSync(directory);
    chmodSync(directory, 0o755);
    chownSync(directory, UIDS[name], UIDS[name]);
  }
  const env = {
    USER: name,
    HOME: home,
    XDG_CONFIG_HOME: home,
    XDG_STATE_HOME: join(home, "state"),
  };
  return { cwd: home, wrapper: switchTo(UIDS[name]), env };
}
