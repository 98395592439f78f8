/** Tests `raft key new` and `raft key client`. */

import { existsSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { keyCommand } from "../../../src/cli/commands/key.ts";
import { findKey } from "../../../src/cli/host/key-file.ts";
import { acquireLock } from "../../../src/storage/directory/lock.ts";
import { formatKeyFile } from "../../../src/transport/key-file.ts";
import { generateKey } from "../../../src/transport/key.ts";
import { temporaryFolder } from "../../support/temporary-directory.ts";
import {
  commandContext,
  endOf,
  linuxMachine,
  makeNode,
  runTyped,
} from "../../support/cli/cli-fixture.ts";

const HOLDER = { user: "ana", host: "lab-07", pid: 1, address: "", machineBootId: null };

/**
 * Runs `raft key new` on a host where node 1 of cluster g4 is running without a key.
 *
 * @param answer - The user's answer to the confirmation prompt, or null if there is no terminal.
 */
async function makeKey(answer: string | null, flags: Record<string, unknown> = {}) {
  const folder = temporaryFolder("key");
  const directory = makeNode(join(folder, "raft", "g4", "1"), { cluster: "g4", id: 1 });
  const taken = acquireLock(directory, { ...HOLDER, sinceMs: 0 });
  if (taken.ok) onTestFinished(() => taken.lock.release());
  const environment = { XDG_STATE_HOME: folder, XDG_CONFIG_HOME: join(folder, "config") };
  const places = { executableDirectory: folder, workingDirectory: join(folder, "nowhere") };
  const machine = linuxMachine({ environment, ...places });
  const said: string[] = [];
  const context = commandContext(machine, ["key", "new"], said, answer);
  const ended = await endOf(runTyped(keyCommand, { _: ["new"], ...flags }, context));
  return { ...ended, said: said.join("\n"), key: findKey(null, machine)?.key ?? null };
}

describe("raft key new", () => {
  it("warns about nodes that run without a key, and creates no key unless the user confirms", async () => {
    const { error, said, key } = await makeKey(null);
    expect([key, error]).toEqual([null, expect.stringContaining("./raft key new --yes")]);
    expect(said).toBe(
      'warning: node 1 of cluster "g4" is running on this machine without a key\n' +
        "  Once the key exists, raft commands will use it and can no longer reach nodes that run without it. " +
        "Stop those nodes first, or add a key while they keep running:\n      ./raft key rotate",
    );
    expect(await makeKey("no")).toMatchObject({ code: 4, key: null });
  });

  it("creates a key for the locally running cluster if the user confirms or passes --yes", async () => {
    for (const made of [await makeKey("yes"), await makeKey(null, { yes: true })]) {
      expect(made).toMatchObject({ code: 0, key: { cluster: "g4" } });
      expect(made.said).toContain("running without a key, stop them with Ctrl-C");
    }
  });

  it("never writes to a file or symbolic link that an attacker created in advance", async () => {
    const folder = temporaryFolder("key");
    const path = join(folder, "raft.key");
    const [laid, target] = [`${path}.new`, join(folder, "precious")];
    writeFileSync(laid, "laid", { mode: 0o666 });
    expect(await makeKey(null, { "key-file": path })).toMatchObject({ code: 0 });
    expect(readFileSync(laid, "utf8")).toBe("laid");
    expect(statSync(path).mode & 0o777).toBe(0o600);
    rmSync(path);
    symlinkSync(target, path);
    const refused = await makeKey(null, { "key-file": path });
    expect(refused.error).toContain("already exists");
    expect(existsSync(target)).toBe(false);
  });
});

describe("raft key client", () => {
  it("derives a client key from the cluster key, but never overwrites a file or derives from a client key", async () => {
    const folder = temporaryFolder("key");
    const machine = linuxMachine({ executableDirectory: folder, workingDirectory: folder });
    const context = commandContext(machine, ["key", "client"], []);
    const run = (flags: Record<string, unknown> = {}) =>
      runTyped(keyCommand, { _: ["client"], ...flags }, context).catch((error) => String(error));
    expect(await run()).toContain("no cluster key was found");
    const own = generateKey("g4", (count) => new Uint8Array(count).fill(7));
    writeFileSync(join(folder, "raft.key"), formatKeyFile(own), { mode: 0o600 });
    expect(await run()).toBe(0);
    const path = join(folder, "client.key");
    expect(findKey(path, machine)?.key).toMatchObject({ cluster: "g4", node: null });
    expect(await run()).toMatch(/already exists[^]* you can copy it/);
    writeFileSync(join(folder, "raft.key"), formatKeyFile({ ...own, cluster: "g5" }));
    expect(await run()).toMatch(/not derived from the current cluster key\nMove the file away/);
    expect(await run({ "key-file": path })).toContain("is already a client key");
  });
});
