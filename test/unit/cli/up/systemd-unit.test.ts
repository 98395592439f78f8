/** Tests the unit file and the installation commands that `raft up --print-systemd-unit` prints. */

import { spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { ParsedArguments } from "../../../../src/cli/args/argument-reader.ts";
import { upCommand } from "../../../../src/cli/commands/up.ts";
import { formatKeyFile } from "../../../../src/network/transport/key-file.ts";
import { generateKey } from "../../../../src/network/transport/key.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { runCommand } from "../../../support/cli/run-command.ts";
import { BOOTSTRAPPED_FIELDS } from "../../../support/storage/log-fixture.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

/**
 * Runs `raft up --id 2 --print-systemd-unit`, and returns the unit file and the installation steps.
 * The executable's path is given as /bin/sh, because every user may run that file.
 */
async function printUnit(flags: ParsedArguments = {}, environment = {}, serviceRoot?: string) {
  const messages: string[] = [];
  const context = fakeCommandContext(fakeHost({ environment, serviceRoot }), [], messages);
  let unit = "";
  const terminal = {
    ...context.terminal,
    writeOutput: async (text: string) => void (unit += text),
  };
  const args = { id: "2", "print-systemd-unit": true, ...flags };
  await runCommand(upCommand, args, { ...context, terminal, selfCommand: ["/bin/sh"] });
  return { unit, steps: messages.join("\n") };
}

describe("raft up --print-systemd-unit", () => {
  it("prints a unit that runs the node as a dedicated user, with its data under /var/lib/raft", async () => {
    const environment = { RAFT_CLUSTER: "g4", RAFT_PEERS: "10.0.0.7", XDG_STATE_HOME: "/srv" };
    const { unit } = await printUnit({ size: "5", verbose: true }, environment);
    expect(unit.split("\n")).toEqual(
      expect.arrayContaining([
        "ExecStart=/bin/sh up --id 2 --size 5 --peers 10.0.0.7 --verbose --cluster g4 --data-dir /var/lib/raft/g4/2",
        "RequiresMountsFor=/var/lib/raft/g4/2 /bin/sh",
        "User=raft",
        "StateDirectory=raft/g4/2",
        "CapabilityBoundingSet=",
        "KillMode=mixed",
        "OOMPolicy=continue",
        "RestartPreventExitStatus=2 7",
      ]),
    );
  });

  it("copies the log options from the command line and the environment into the unit", async () => {
    const { unit } = await printUnit({ "log-level": "warn" }, { RAFT_LOG_FORMAT: "json" });
    expect(unit).toContain(" --log-level warn --log-format json ");
  });

  it("makes the service wait until a custom data directory is mounted", async () => {
    const { unit } = await printUnit({ "data-dir": '/srv/100% $full "it"' });
    expect(unit).toContain(' --data-dir "/srv/100%% $$full \\"it\\""\n');
    expect(unit).toContain('\nRequiresMountsFor="/srv/100%% $full \\"it\\"" ');
    await expect(printUnit({ "data-dir": "/srv/a\nUser=root" })).rejects.toThrow("control");
  });

  it("rejects a data directory that contains unrelated files or another node's data", async () => {
    const directory = temporaryDirectory("unit");
    const other = createNodeDirectory(join(directory, "other"), { cluster: "raft", id: 3 });
    await expect(printUnit({ "data-dir": directory })).rejects.toThrow("contains other files");
    await expect(printUnit({ "data-dir": other })).rejects.toThrow("belongs to node 3");
  });

  it("installs the user's key file only if the service has no key file yet", async () => {
    const root = temporaryDirectory("unit");
    const writeKey = (directory: string, byte: number): void => {
      mkdirSync(join(root, directory), { recursive: true });
      const key = generateKey("g4", (count) => new Uint8Array(count).fill(byte));
      writeFileSync(join(root, directory, "raft.key"), formatKeyFile(key), { mode: 0o600 });
    };
    const print = () => printUnit({}, { XDG_CONFIG_HOME: join(root, "config") }, root);
    const installed = join(root, "etc/raft/g4/raft.key");
    writeKey("config/raft", 1);
    expect((await print()).steps).toContain(`-m 640 ${root}/config/raft/raft.key ${installed}\n`);
    writeKey("etc/raft/g4", 2);
    const { unit, steps } = await print();
    expect(unit).toContain(` --key-file ${installed}\n`);
    expect(steps).not.toContain("-m 640");
  });
});

describe("raft up --print-systemd-unit beside a stopped member", () => {
  /**
   * Creates a home directory with node 1 of `cluster`, and returns a function that prints a unit.
   */
  function homeWith(cluster: string, fields: object = { ...BOOTSTRAPPED_FIELDS, member: true }) {
    const home = temporaryDirectory("unit");
    const directory = join(home, ".local/state/raft", cluster, "1");
    createNodeDirectory(directory, { cluster, id: 1, ...fields });
    const print = (flags: ParsedArguments = {}, environment = {}) =>
      printUnit(flags, { XDG_STATE_HOME: join(home, ".local/state"), ...environment }, home);
    return { home, directory, print };
  }

  it("refuses an empty service, unless the command line chooses its directory", async () => {
    const { home, directory, print } = homeWith("raft");
    const remedy = ` --id 1 --cluster raft --data-dir ${directory}\n`;
    await expect(print()).rejects.toThrow(remedy);
    await expect(print({}, { RAFT_DATA_DIR: join(home, "new") })).rejects.toThrow(remedy);
    await expect(print({ "data-dir": "new" })).rejects.toThrow(remedy);
    await expect(print({ "data-dir": join(home, "var/lib/raft/raft/2") })).rejects.toThrow(remedy);
    expect((await print({ "data-dir": join(home, "new") })).unit).toContain(`${home}/new`);
    expect((await print({ id: "1" })).unit).toContain(`--data-dir ${directory}\n`);
  });

  it("ignores another cluster, and a node that has never been a member", async () => {
    for (const { print } of [homeWith("g4"), homeWith("raft", {})])
      expect((await print()).unit).toContain("StateDirectory=raft/raft/2");
  });
});

const hasAnalyzer = Bun.which("systemd-analyze") !== null;
if (!hasAnalyzer)
  console.warn("skipped: checks of the systemd unit (systemd-analyze is not installed)");

describe.skipIf(!hasAnalyzer)("systemd unit checked by systemd-analyze", () => {
  it.each([
    ["the default unit", {}],
    ["a unit with its own directory and port 80", { "data-dir": "/home/ana/a b%c:d", http: "80" }],
  ])("is valid and has a security exposure score below 4: %s", async (_, flags) => {
    const file = join(temporaryDirectory("unit"), "raft.service");
    writeFileSync(file, (await printUnit(flags)).unit);
    const analyze = (...args: string[]) =>
      spawnSync("systemd-analyze", [...args, file], { encoding: "utf8" });
    expect(analyze("verify")).toMatchObject({ status: 0, stderr: "" });
    const { stdout } = analyze("security", "--offline=true");
    expect(Number(/Overall exposure level for \S+ ([\d.]+)/.exec(stdout)?.[1])).toBeLessThan(4);
  });
});
