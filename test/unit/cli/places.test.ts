/**
 * Tests the default locations of data directories, and the executable's name in suggested commands.
 */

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

describe("readTarget", () => {
  const machine = linuxMachine({ environment: { XDG_STATE_HOME: "/nowhere" } });
  it.each([
    ["omits --cluster from suggested commands for the default cluster", {}, [], ""],
    [
      "includes --cluster in suggested commands if the user specified it",
      { cluster: "raft" },
      ["g4"],
      " --cluster raft",
    ],
    [
      "includes --cluster in suggested commands if the cluster was inferred from the running nodes",
      {},
      ["g4"],
      " --cluster g4",
    ],
    [
      "omits --cluster from suggested commands for a cluster started with --local",
      {},
      ["local"],
      "",
    ],
    [
      "includes --cluster in suggested commands for a --local cluster with a custom data directory",
      { "data-dir": "d" },
      ["local"],
      " --cluster local",
    ],
  ])("%s", (_, args, running, flag) => {
    const reader = new ArgumentReader(args, {});
    const { suggestions } = readTarget(reader, commandContext(machine, [], []), running);
    expect(suggestions.command("status")).toBe(`./raft status${flag}`);
    expect(suggestions.up(1)).toBe(`./raft up --id 1${flag}`);
    expect(suggestions.wipe(1)).toBe(`./raft wipe 1${flag}`);
  });
});

describe("default data directory", () => {
  it.each([
    ["linux", {}, "/home/ana", "/home/ana/.local/state/raft/raft/1"],
    ["linux", { XDG_STATE_HOME: "/var/state" }, "", "/var/state/raft/raft/1"],
    ["linux", { XDG_STATE_HOME: "relative" }, "/home/ana", "/home/ana/.local/state/raft/raft/1"],
    ["darwin", {}, "/Users/ana", "/Users/ana/Library/Application Support/raft/raft/1"],
    ["win32", { LOCALAPPDATA: "C:\\data" }, "", "C:\\data\\raft\\raft\\1"],
  ])(
    "follows the convention of %s (environment %j, home %j)",
    (platform, environment, home, directory) => {
      const machine = linuxMachine({ platform, environment, homeDirectory: () => home });
      expect(userDataDirectory(machine, "raft", 1)).toBe(directory);
    },
  );

  it.each([noHome, () => "", () => "nowhere"])(
    "asks for --data-dir if the user has no home directory (case %#)",
    (homeDirectory) => {
      expect(() => stateDirectory(linuxMachine({ homeDirectory }))).toThrow(
        "there is no default data directory, because this user has no home directory\nChoose a directory with --data-dir DIR.",
      );
    },
  );
});

describe("CommandSuggestions.up", () => {
  const elsewhere = { id: 2, userHost: "lab-08", dataDir: null };
  const suggestions = new CommandSuggestions("./raft").with({
    directoryOf: (id) => (id === 1 ? "/home/ana/d1" : null),
    usesCustomDirectories: true,
  });
  it.each([
    ["omits --data-dir for a new node", suggestions.up(4), "./raft up --id 4"],
    [
      "omits --data-dir for a node whose data is in the default location",
      suggestions.up(elsewhere),
      "./raft up --id 2",
    ],
  ])("%s", (_, hint, text) => expect(hint).toBe(text));
});

describe("formatExecutable", () => {
  it.each([
    // On Windows, cmd passes the executable's name as the user entered it, but PowerShell passes the
    // full path.
    [".\\raft.exe", ".\\raft.exe"],
    ["C:\\lab\\raft.exe", ".\\raft.exe"],
    ["C:\\other\\raft.exe", "C:\\other\\raft.exe"],
    ["raft", "raft"],
    ["build/out/raft", "build\\out\\raft"],
  ])("shows %s as %s on Windows, which both cmd and PowerShell accept", (argv0, shown) => {
    const machine = linuxMachine({ platform: "win32", workingDirectory: "C:\\lab" });
    expect(formatExecutable(machine, argv0)).toBe(shown);
  });
});

/** A user ID that belongs to no account on this machine. */
const STRANGER = 60_001;

describe("findKey", () => {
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

  it("looks for the key file next to the executable first, and then in the configuration directory", () => {
    expect([beside, own]).toEqual([
      join(folder, "beside", "raft.key"),
      join(folder, "raft", "raft.key"),
    ]);
    expect(findKey(null, machine)).toBe(null);
    write(own, "g5");
    expect(findKey(null, machine)?.key.cluster).toBe("g5");
    // If the executable's directory is really a file, the search continues with the next location.
    expect(findKey(null, { ...machine, executableDirectory: own })?.key.cluster).toBe("g5");
    write(beside, "g4");
    expect(findKey(null, machine)?.key.cluster).toBe("g4");
  });

  it.runIf(process.getuid?.() === 0)(
    "rejects another user's key file in a shared directory, unless --key-file specifies that file",
    () => {
      write(beside, "evil");
      chownSync(beside, STRANGER, STRANGER);
      expect(findKey(null, machine)?.key.cluster).toBe("evil");
      // Make the directory writable by every user, like /tmp.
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

const folder = temporaryFolder("sudo", afterAll);

const machine = linuxMachine({
  environment: { SUDO_USER: "ana", RAFT_LOOPBACK: "1" },
  homeDirectory: (user = "root") => join(folder, user),
  workingDirectory: folder,
});
const home = join(folder, "ana", ".local", "state", "raft");
const theirs = makeNode(join(home, "g4", "2"), { cluster: "g4", id: 2 });

describe("raft up with sudo", () => {
  it.each([
    ["--id", "2"],
    ["--local", "3"],
  ])(
    "rejects %s %s instead of starting with empty data if the invoking user already has data",
    async (flag, value) => {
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
    },
  );
});
