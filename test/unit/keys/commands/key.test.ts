/** Tests `raft key new` and `raft key client`. */

import {
  chmodSync,
  chownSync,
  existsSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { keyCommand } from "../../../../src/keys/commands/key.ts";
import { findKey } from "../../../../src/client/lookup/key-file.ts";
import { acquireLock } from "../../../../src/storage/directory/lock.ts";
import { formatKeyFile } from "../../../../src/network/transport/key-file.ts";
import { generateKey, toClientKey } from "../../../../src/network/transport/key.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { outcomeOf, runCommand } from "../../../support/cli/run-command.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

const LOCK_HOLDER = { user: "ana", host: "lab-07", pid: 1, address: "", machineBootId: null };

/**
 * Runs `raft key new` on a host where node 1 of cluster g4 is running without a cluster key.
 *
 * @param answer - The user's answer to the confirmation prompt, or null if there is no terminal.
 */
async function runKeyNew(answer: string | null, flags: Record<string, unknown> = {}) {
  const root = temporaryDirectory("key");
  const directory = createNodeDirectory(join(root, "raft", "g4", "1"), { cluster: "g4", id: 1 });
  const lockResult = acquireLock(directory, { ...LOCK_HOLDER, sinceMs: 0 });
  if (lockResult.ok) onTestFinished(() => lockResult.lock.release());
  const environment = { XDG_STATE_HOME: root, XDG_CONFIG_HOME: join(root, "config") };
  const directories = { executableDirectory: root, workingDirectory: join(root, "nowhere") };
  const machine = fakeHost({ environment, ...directories });
  const messages: string[] = [];
  const context = fakeCommandContext(machine, ["key", "new"], messages, answer);
  const outcome = await outcomeOf(runCommand(keyCommand, { _: ["new"], ...flags }, context));
  return { ...outcome, messages: messages.join("\n"), key: findKey(null, machine)?.key ?? null };
}

describe("raft key new", () => {
  it("creates no key without confirmation if nodes are already running without a key", async () => {
    const { error, messages, key } = await runKeyNew(null);
    expect([key, error]).toEqual([
      null,
      expect.stringContaining("./raft key new --cluster g4 --yes"),
    ]);
    expect(messages).toBe(
      'warning: node 1 of cluster "g4" is running on this machine without a cluster key\n' +
        "  Once the key exists, raft commands will use it and can no longer reach nodes that run without it. " +
        "Stop those nodes first, or add a cluster key while they keep running:\n      ./raft key rotate --cluster g4",
    );
    expect(await runKeyNew("no")).toMatchObject({ code: 4, key: null });
  });

  it("creates a key for the locally running cluster if the user confirms or passes --yes", async () => {
    for (const result of [await runKeyNew("yes"), await runKeyNew(null, { yes: true })]) {
      expect(result).toMatchObject({ code: 0, key: { cluster: "g4" } });
      expect(result.messages).toContain("running without a cluster key, stop them with Ctrl-C");
      expect(result.messages).toMatch(
        /without a restart instead, delete \S+raft\.key.*\n.* key rotate --cluster g4$/,
      );
    }
  });

  it("never writes the key to a file or symbolic link that already exists", async () => {
    const root = temporaryDirectory("key");
    const path = join(root, "raft.key");
    const [planted, target] = [`${path}.new`, join(root, "precious")];
    writeFileSync(planted, "planted", { mode: 0o666 });
    expect(await runKeyNew(null, { "key-file": path })).toMatchObject({ code: 0 });
    expect(readFileSync(planted, "utf8")).toBe("planted");
    expect(statSync(path).mode & 0o777).toBe(0o600);
    rmSync(path);
    symlinkSync(target, path);
    const rejected = await runKeyNew(null, { "key-file": path });
    expect(rejected.error).toContain("already exists");
    expect(existsSync(target)).toBe(false);
  });
});

describe("raft key client", () => {
  it.runIf(process.getuid?.() === 0)(
    "does not update another user's client.key in a shared directory",
    async () => {
      const root = temporaryDirectory("key");
      const keyOf = (byte: number) =>
        generateKey("g4", (count) => new Uint8Array(count).fill(byte));
      const [path, planted] = [join(root, "client.key"), formatKeyFile(toClientKey(keyOf(8)))];
      writeFileSync(join(root, "raft.key"), formatKeyFile(keyOf(7)), { mode: 0o600 });
      writeFileSync(path, planted);
      chownSync(path, 60_001, 60_001);
      chmodSync(root, 0o1777);
      const context = fakeCommandContext(fakeHost({ executableDirectory: root }), ["key"], []);
      await expect(runCommand(keyCommand, { _: ["client"] }, context)).rejects.toThrow(
        "user 60001",
      );
      expect(readFileSync(path, "utf8")).toBe(planted);
    },
  );

  it("derives a client key only from a cluster key, and replaces only an outdated client key", async () => {
    const root = temporaryDirectory("key");
    const machine = fakeHost({ executableDirectory: root, workingDirectory: root });
    const context = fakeCommandContext(machine, ["key", "client"], []);
    const run = (flags: Record<string, unknown> = {}) =>
      runCommand(keyCommand, { _: ["client"], ...flags }, context).catch((error) => String(error));
    expect(await run()).toMatch(
      /no cluster key was found\n.* copy its raft.key.*\nOnly if no node/,
    );
    const clusterKey = generateKey("g4", (count) => new Uint8Array(count).fill(7));
    writeFileSync(join(root, "raft.key"), formatKeyFile(clusterKey), { mode: 0o600 });
    expect(await run()).toBe(0);
    const path = join(root, "client.key");
    expect(findKey(path, machine)?.key).toMatchObject({ cluster: "g4", node: null });
    expect(await run()).toBe(0);
    const rotated = generateKey("g4", (count) => new Uint8Array(count).fill(8));
    writeFileSync(join(root, "raft.key"), formatKeyFile(rotated));
    expect(await run()).toBe(0);
    expect(findKey(path, machine)?.key.client).toEqual(rotated.client);
    writeFileSync(join(root, "raft.key"), formatKeyFile({ ...clusterKey, cluster: "g5" }));
    expect(await run()).toMatch(/not a client key of cluster "g5"\nMove the file away/);
    expect(await run({ "key-file": path })).toContain("is already a client key");
    writeFileSync(path, formatKeyFile({ ...clusterKey, cluster: "g5" }));
    expect(await run()).toContain("is not a client key");
  });
});
