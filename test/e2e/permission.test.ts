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

const UNPRIVILEGED_UID = 65_534;
const AS_UNPRIVILEGED_USER = [
  "setpriv",
  `--reuid=${UNPRIVILEGED_UID}`,
  `--regid=${UNPRIVILEGED_UID}`,
  "--clear-groups",
];
const canDropPrivileges =
  process.getuid?.() === 0 &&
  Bun.which("setpriv") !== null &&
  spawnSync("setpriv", [...AS_UNPRIVILEGED_USER.slice(1), "test", "-x", executable]).status === 0;
if (!canDropPrivileges)
  console.warn("skipped: data of another user (needs root, setpriv, an executable open to all)");

/** Creates a fixture whose home directory all users can read. */
function createReadableFixture() {
  const fixture = createFixture();
  chmodSync(fixture.directory, 0o755);
  return fixture;
}

describe.skipIf(!canDropPrivileges)("data that belongs to another user", () => {
  it("makes raft verify and raft wipe report the owner instead of reporting missing data", async () => {
    const fixture = createReadableFixture();
    await fixture.bootstrap(1);
    await fixture.node(1).stop();
    const path = join(fixture.directory, "state", "raft", fixture.cluster);
    for (const args of [
      ["verify"],
      ["verify", path],
      ["wipe", "1"],
      ["wipe", "--data-dir", path],
    ]) {
      const ownerMessage = /\S+: permission denied because \S+ belongs to user root\b/;
      const option = args[0] === "wipe" ? ` --cluster ${fixture.cluster}` : "";
      expect(
        await expectFailure(fixture, args, 2, ownerMessage, { wrapper: AS_UNPRIVILEGED_USER }),
      ).toContain(`sudo -E -u root ${executable} ${args.join(" ")}${option}\n`);
    }
  });

  it("makes raft up report which directory or log file is not writable", async () => {
    const fixture = createReadableFixture();
    const rootOwned = join(fixture.directory, "closed");
    const own = join(rootOwned, "own");
    mkdirSync(own, { recursive: true });
    chownSync(own, UNPRIVILEGED_UID, UNPRIVILEGED_UID);
    const start = async (...flags: string[]) =>
      (
        await expectFailure(fixture, ["up", "--id", "5", "--data-dir", ...flags], 8, "", {
          wrapper: AS_UNPRIVILEGED_USER,
        })
      ).trim();
    expect(await start(rootOwned)).toBe(
      `error: cannot use the data directory ${rootOwned}: permission denied because it belongs to user root\n  ` +
        `To run the command as user root:\n      sudo -E -u root ${executable} up --id 5 --data-dir ${rootOwned} --cluster ${fixture.cluster}`,
    );
    const fresh = join(rootOwned, "new");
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
    "can be reclaimed with the chown command that raft suggests (sudo %s)",
    async (_, hasUserData) => {
      const fixture = createReadableFixture();
      chownSync(fixture.directory, UNPRIVILEGED_UID, UNPRIVILEGED_UID);
      const env = { XDG_STATE_HOME: join(fixture.directory, "own", "state") };
      const up = ["up", "--id", "1", "--size", "1"];
      const startAndStop = async (options: RunOptions): Promise<void> => {
        const node = fixture.start(up, options);
        await node.ready();
        await node.stop();
      };
      if (hasUserData) await startAndStop({ env, wrapper: AS_UNPRIVILEGED_USER });
      await startAndStop({ env });
      await startAndStop({ env, wrapper: AS_UNPRIVILEGED_USER });
      // Imitate a user who has copied the files with sudo, so that they belong to root.
      const created = hasUserData ? `own/state/raft/${fixture.cluster}/1/identity` : "own";
      mustRun("chown", ["-R", "0:0", join(fixture.directory, created)]);
      const own = /belongs to user root\n.* To make yourself its owner:\n.* sudo chown/;
      const stderr = await expectFailure(fixture, up, 8, own, {
        env,
        wrapper: AS_UNPRIVILEGED_USER,
      });
      expect(stderr).not.toContain("--data-dir");
      for (const args of [[...up, "-d"], ["verify"]])
        expect((await fixture.run(args, { env, wrapper: AS_UNPRIVILEGED_USER })).stderr).toMatch(
          own,
        );
      const [, chownCommand = "false"] = / {4}sudo (chown -R .*)$/m.exec(stderr) ?? [];
      expect(spawnSync("sh", ["-c", chownCommand]).status, stderr).toBe(0);
      await startAndStop({ env, wrapper: AS_UNPRIVILEGED_USER });
    },
  );
});

describe.skipIf(!canDropPrivileges)("a home directory that the user may not enter", () => {
  /** Returns the options of a process for which only `variable` names a closed directory. */
  function createService(variable: string) {
    const fixture = createReadableFixture();
    const [closed, own] = [join(fixture.directory, "root"), join(fixture.directory, "own")];
    for (const directory of [closed, own]) mkdirSync(directory, { mode: 0o700 });
    chownSync(own, UNPRIVILEGED_UID, UNPRIVILEGED_UID);
    const defaults = { HOME: own, XDG_CONFIG_HOME: "", XDG_STATE_HOME: "", RAFT_ENV_FILE: "" };
    const withValue = (value: string, others = {}) => ({
      env: { ...defaults, [variable]: value, ...others },
      wrapper: AS_UNPRIVILEGED_USER,
    });
    return { fixture, closed, own, withValue };
  }

  it.each(["HOME", "XDG_CONFIG_HOME"])("makes the commands advise another %s", async (variable) => {
    const { fixture, closed, own, withValue } = createService(variable);
    const up = ["up", "--id", "1", "--size", "1"];
    for (const args of [up, ["status"], ["send", "x"]])
      for (const RAFT_ENV_FILE of ["", "off"]) {
        const options = withValue(closed, { RAFT_ENV_FILE });
        expect(await expectFailure(fixture, args, 2, `Set ${variable} to`, options)).not.toContain(
          "sudo",
        );
      }
    await fixture.start(up, withValue(own)).ready();
    await fixture.mustRun(["send", "x"], withValue(own));
  });

  it.each(["HOME", "XDG_STATE_HOME"])(
    "makes raft up advise another %s for the data",
    async (variable) => {
      const { fixture, closed, own, withValue } = createService(variable);
      const options = withValue(closed, { XDG_CONFIG_HOME: own });
      for (const flags of [[], ["-d"]]) {
        const { stderr } = await fixture.run(["up", "--id", "1", ...flags], options);
        expect(stderr).toContain(`Set ${variable} to`);
        expect(stderr).not.toContain("sudo");
      }
    },
  );

  it.each(["HOME", "XDG_CONFIG_HOME"])("makes the library advise another %s", (variable) => {
    const { fixture, closed, withValue } = createService(variable);
    const library = new URL("../../src/client/client.ts", import.meta.url).href;
    // The program changes its user after the import, because that user may be unable to read it.
    const program = `
      const { RaftClient } = await import("${library}");
      process.setuid(${UNPRIVILEGED_UID});
      await RaftClient.connect().catch(({ code, message }) => console.log(code, message));`;
    const env = { ...fixture.env, ...withValue(closed, { RAFT_KEY_FILE: "shop.key" }).env };
    const { stdout } = spawnSync(process.execPath, ["-e", program], {
      env,
      encoding: "utf8",
      timeout: 60_000,
    });
    expect(stdout).toMatch(new RegExp(`^LOOKUP_FAILED .*\\nSet ${variable} to`));
    expect(stdout).not.toContain("RAFT_KEY_FILE");
  });
});
