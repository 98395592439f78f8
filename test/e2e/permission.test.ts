/**
 * Tests the errors for data that belongs to another user. Each error must name the path, its owner,
 * and a command that solves the problem.
 */
import { spawnSync } from "node:child_process";
import { chmodSync, chownSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  executable,
  mustRun,
  type RunOptions,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";

const NOBODY = 65_534;
const within = ["setpriv", `--reuid=${NOBODY}`, `--regid=${NOBODY}`, "--clear-groups"];
const canDrop =
  process.getuid?.() === 0 &&
  Bun.which("setpriv") !== null &&
  spawnSync("setpriv", [...within.slice(1), "test", "-x", executable]).status === 0;
if (!canDrop)
  console.warn("skipped: data of another user (needs root, setpriv, an executable open to all)");

/** Creates a fixture whose home directory all users can read. */
function openWorld() {
  const made = createFixture();
  chmodSync(made.directory, 0o755);
  return made;
}

describe.skipIf(!canDrop)("data that belongs to another user", () => {
  it("makes raft verify and raft wipe report the owner instead of reporting missing data", async () => {
    const made = openWorld();
    await made.bootstrap(1);
    await made.node(1).stop();
    const path = join(made.directory, "state", "raft", made.cluster);
    for (const words of [
      ["verify"],
      ["verify", path],
      ["wipe", "1"],
      ["wipe", "--data-dir", path],
    ]) {
      const whose = /\S+: permission denied because \S+ belongs to user root\b/;
      expect(await expectFailure(made, words, 2, whose, { wrapper: within })).toContain(
        `sudo -E -u root ${executable} ${words.join(" ")}\n`,
      );
    }
  });

  it("makes raft up name the data directory or log file that it cannot write", async () => {
    const made = openWorld();
    const closed = join(made.directory, "closed");
    const own = join(closed, "own");
    mkdirSync(own, { recursive: true });
    chownSync(own, NOBODY, NOBODY);
    const start = async (...flags: string[]) =>
      (
        await expectFailure(made, ["up", "--id", "5", "--data-dir", ...flags], 8, "", {
          wrapper: within,
        })
      ).trim();
    expect(await start(closed)).toBe(
      `error: cannot use the data directory ${closed}: permission denied because it belongs to user root\n  ` +
        `To run the command as user root:\n      sudo -E -u root ${executable} up --id 5 --data-dir ${closed}`,
    );
    const fresh = join(closed, "new");
    const install = `closed belongs to user root\n.*:\n +sudo install -d -o \\S+ ${fresh}$`;
    expect(await start(fresh)).toMatch(new RegExp(install));
    expect(await start(own, "-d")).toMatch(
      /^error: cannot write .*5\.log.* belongs to user root\n +To run the command as /,
    );
    chmodSync(own, 0o600);
    expect(await start(join(own, "5"))).toMatch(
      /although you own \S+\n.*:\n +chmod u\+rwx \S+own$/,
    );
  });

  it.each([
    ["in an empty home", false],
    ["on the user's existing data", true],
  ])(
    "is not created by sudo raft up %s, and root-owned data is fixed by the suggested chown",
    async (_, hasOwn) => {
      const made = openWorld();
      chownSync(made.directory, NOBODY, NOBODY);
      const env = { XDG_STATE_HOME: join(made.directory, "own", "state") };
      const up = ["up", "--id", "1", "--size", "1"];
      const startAndStop = async (options: RunOptions): Promise<void> => {
        const node = made.start(up, options);
        await node.ready();
        await node.stop();
      };
      if (hasOwn) await startAndStop({ env, wrapper: within });
      await startAndStop({ env });
      await startAndStop({ env, wrapper: within });
      // Imitate earlier versions of raft, which left the files that they created owned by root.
      const created = hasOwn ? `own/state/raft/${made.cluster}/1/identity` : "own";
      mustRun("chown", ["-R", "0:0", join(made.directory, created)]);
      const own = /belongs to user root\n.* To make yourself its owner:\n.* sudo chown/;
      const said = await expectFailure(made, up, 8, own, { env, wrapper: within });
      expect(said).not.toContain("--data-dir");
      for (const words of [[...up, "-d"], ["verify"]])
        expect((await made.run(words, { env, wrapper: within })).stderr).toMatch(own);
      const [, cure = "false"] = / {4}sudo (chown -R .*)$/m.exec(said) ?? [];
      expect(spawnSync("sh", ["-c", cure]).status, said).toBe(0);
      await startAndStop({ env, wrapper: within });
    },
  );
});
