/** Which cluster is meant, where its data is, and which key is used. */

import {
  chmodSync,
  chownSync,
  existsSync,
  lchownSync,
  mkdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../src/cli/args/argument-reader.ts";
import { readTarget } from "../../../src/cli/cluster/target.ts";
import { upCommand } from "../../../src/cli/commands/up.ts";
import { CommandError } from "../../../src/cli/exit-codes.ts";
import { findKey, defaultKeyPaths } from "../../../src/cli/host/key-file.ts";
import {
  stateDirectory,
  formatExecutable,
  userDataDirectory,
} from "../../../src/cli/host/paths.ts";
import { CommandSuggestions } from "../../../src/diagnostics/command-suggestions.ts";
import { openAppend } from "../../../src/os/file-system.ts";
import { formatKeyFile } from "../../../src/transport/key-file.ts";
import { generateKey } from "../../../src/transport/key.ts";
import { temporaryFolder } from "../../support/temporary-directory.ts";
import { commandContext, linuxMachine, makeNode, runTyped } from "../../support/cli/cli-fixture.ts";

const noHome = (): string => {
  throw new Error("no passwd entry");
};

describe("a hint names the cluster", () => {
  const machine = linuxMachine({ environment: { XDG_STATE_HOME: "/nowhere" } });
  it.each([
    ["not where nobody typed one", {}, [], ""],
    ["where it was typed", { cluster: "raft" }, ["g4"], " --cluster raft"],
    ["that runs here, for others do not see that", {}, ["g4"], " --cluster g4"],
    ["not of --local, which all commands find", {}, ["local"], ""],
    ["of --local where its data is elsewhere", { "data-dir": "d" }, ["local"], " --cluster local"],
  ])("%s", (_, args, running, flag) => {
    const reader = new ArgumentReader(args, {});
    const { suggestions } = readTarget(reader, commandContext(machine, [], []), running);
    expect(suggestions.command("status")).toBe(`./raft status${flag}`);
    expect(suggestions.up(1)).toBe(`./raft up --id 1${flag}`);
    expect(suggestions.wipe(1)).toBe(`./raft wipe 1${flag}`);
  });
});

describe("where the data is", () => {
  it.each([
    ["linux", {}, "/home/ana", "/home/ana/.local/state/raft/raft/1"],
    ["linux", { XDG_STATE_HOME: "/var/state" }, "", "/var/state/raft/raft/1"],
    ["linux", { XDG_STATE_HOME: "relative" }, "/home/ana", "/home/ana/.local/state/raft/raft/1"],
    ["darwin", {}, "/Users/ana", "/Users/ana/Library/Application Support/raft/raft/1"],
    ["win32", { LOCALAPPDATA: "C:\\data" }, "", "C:\\data\\raft\\raft\\1"],
  ])("on %s, with %j and home %j: %s", (platform, environment, home, directory) => {
    const machine = linuxMachine({ platform, environment, homeDirectory: () => home });
    expect(userDataDirectory(machine, "raft", 1)).toBe(directory);
  });

  it.each([noHome, () => "", () => "nowhere"])(
    "is asked for when the account has no home (%#)",
    (homeDirectory) => {
      expect(() => stateDirectory(linuxMachine({ homeDirectory }))).toThrow(
        "there is no default data directory, because this user has no home directory\nChoose a directory with --data-dir DIR.",
      );
    },
  );
});

describe("a hint names the directory", () => {
  const elsewhere = { id: 2, userHost: "lab-08", dataDir: null };
  const suggestions = new CommandSuggestions("./raft").with({
    directoryOf: (id) => (id === 1 ? "/home/ana/d1" : null),
    usesCustomDirectories: true,
  });
  it.each([
    ["not of a new node", suggestions.up(4), "./raft up --id 4"],
    ["not of one in the usual place", suggestions.up(elsewhere), "./raft up --id 2"],
  ])("%s", (_, hint, text) => expect(hint).toBe(text));
});

it.each([
  // cmd hands over what was typed, PowerShell the whole path.
  [".\\raft.exe", ".\\raft.exe"],
  ["C:\\lab\\raft.exe", ".\\raft.exe"],
  ["C:\\other\\raft.exe", "C:\\other\\raft.exe"],
  ["raft", "raft"],
  ["build/out/raft", "build\\out\\raft"],
])("on Windows %s is shown as %s, which both shells take", (argv0, shown) => {
  const machine = linuxMachine({ platform: "win32", workingDirectory: "C:\\lab" });
  expect(formatExecutable(machine, argv0)).toBe(shown);
});

/** No account of this machine. */
const STRANGER = 60_001;

describe("the key file", () => {
  const folder = temporaryFolder("key", afterAll);
  const machine = linuxMachine({
    environment: { XDG_CONFIG_HOME: folder },
    executableDirectory: join(folder, "beside"),
  });
  const [beside = "", own = ""] = defaultKeyPaths(machine);
  mkdirSync(join(folder, "beside"));
  mkdirSync(join(folder, "raft"));

  function write(path: string, cluster: string): void {
    writeFileSync(
      path,
      formatKeyFile(generateKey(cluster, (count) => new Uint8Array(count).fill(7))),
    );
    chmodSync(path, 0o600);
  }

  function expectRefused(sentence?: RegExp): void {
    const find = () => findKey(null, machine);
    expect(find).toThrow(CommandError);
    expect(find).toThrow(expect.objectContaining({ exitCode: 8 }));
    expect(find).toThrow(sentence);
  }

  it("is looked for beside the executable, then in the configuration folder", () => {
    expect([beside, own]).toEqual([
      join(folder, "beside", "raft.key"),
      join(folder, "raft", "raft.key"),
    ]);
    expect(findKey(null, machine)).toBe(null);
    write(own, "g5");
    expect(findKey(null, machine)?.key.cluster).toBe("g5");
    // A file where the folder would be holds no key.
    expect(findKey(null, { ...machine, executableDirectory: own })?.key.cluster).toBe("g5");
    write(beside, "g4");
    expect(findKey(null, machine)?.key.cluster).toBe("g4");
  });

  it.runIf(process.getuid?.() === 0)(
    "that a stranger laid beside the executable is refused, unless it is named",
    () => {
      write(beside, "evil");
      chownSync(beside, STRANGER, STRANGER);
      expect(findKey(null, machine)?.key.cluster).toBe("evil");
      // From now on others may lay files there.
      chmodSync(join(folder, "beside"), 0o1777);
      expectRefused(/raft\.key: it belongs to user 60001 .*\n.* --key-file \S+raft\.key/);
      expect(findKey(beside, machine)?.key.cluster).toBe("evil");
      expect(() => openAppend(beside)).toThrow("the file belongs to user 60001");
      chownSync(join(folder, "beside"), STRANGER, STRANGER);
      expect(findKey(null, machine)?.key.cluster).toBe("evil");
      rmSync(beside);
      symlinkSync(own, beside);
      lchownSync(beside, STRANGER + 1, STRANGER + 1);
      expectRefused();
    },
  );
});

// ---------------------------------------------------------------------------------------------
// What `raft up` does when sudo stands before it: root's home is not the user's.

const folder = temporaryFolder("sudo", afterAll);

const machine = linuxMachine({
  environment: { SUDO_USER: "ana", RAFT_LOOPBACK: "1" },
  homeDirectory: (user = "root") => join(folder, user),
  workingDirectory: folder,
});
const home = join(folder, "ana", ".local", "state", "raft");
const theirs = makeNode(join(home, "g4", "2"), { cluster: "g4", id: 2 });

it.each([
  ["--id", "2"],
  ["--local", "3"],
])("up %s %s with sudo does not begin anew beside the user's own data", async (flag, value) => {
  const typed = ["up", flag, value, "--cluster", "g4"];
  const context = { ...commandContext(machine, typed, []), signal: AbortSignal.abort() };
  const started = runTyped(upCommand, { [flag.slice(2)]: value, cluster: "g4" }, context);
  await expect(started).rejects.toMatchObject({
    exitCode: 8,
    message:
      `cannot start node 2 of cluster "g4" with sudo, because its data belongs to user ana\n` +
      `The data is in ${theirs}. With sudo, the node would start with an empty data directory. ` +
      `Run it as ana, without sudo:\n    ./raft up ${flag} ${value} --cluster g4`,
  });
  expect(existsSync(join(folder, "root"))).toBe(false);
});
