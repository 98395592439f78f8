/**
 * Tests the default locations of data directories, and the executable's name in suggested commands.
 */

import { describe, expect, it } from "vitest";
import {
  stateDirectory,
  formatExecutable,
  userDataDirectory,
} from "../../../../src/cli/host/paths.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";

const noHome = (): string => {
  throw new Error("no passwd entry");
};

describe("default data directory", () => {
  it.each([
    ["linux", {}, "/home/ana", "/home/ana/.local/state/raft/raft/1"],
    ["linux", { XDG_STATE_HOME: "/var/state" }, "", "/var/state/raft/raft/1"],
    ["linux", { XDG_STATE_HOME: "relative" }, "/home/ana", "/home/ana/.local/state/raft/raft/1"],
    ["darwin", {}, "/Users/ana", "/Users/ana/Library/Application Support/raft/raft/1"],
    ["win32", { LOCALAPPDATA: "C:\\data" }, "", "C:\\data\\raft\\raft\\1"],
  ])(
    "follows the operating system's convention (platform: %s, environment: %j, home: %j)",
    (platform, environment, home, directory) => {
      const machine = fakeHost({ platform, environment, homeDirectory: () => home });
      expect(userDataDirectory(machine, "raft", 1)).toBe(directory);
    },
  );

  it.each([noHome, () => "", () => "nowhere"])(
    "asks for --data-dir if the user has no home directory (case %#)",
    (homeDirectory) => {
      expect(() => stateDirectory(fakeHost({ homeDirectory }))).toThrow(
        "there is no default data directory, because this user has no home directory\nChoose a directory with --data-dir DIR.",
      );
    },
  );
});

describe("formatExecutable", () => {
  it.each([
    // On Windows, cmd passes the executable's name as the user entered it, but PowerShell passes
    // the full path.
    [".\\raft.exe", ".\\raft.exe"],
    ["C:\\lab\\raft.exe", ".\\raft.exe"],
    ["C:\\other\\raft.exe", "C:\\other\\raft.exe"],
    ["raft", "raft"],
    ["build/out/raft", "build\\out\\raft"],
  ])(
    "formats a Windows path so that both cmd and PowerShell can run it (%s becomes %s)",
    (argv0, expected) => {
      const machine = fakeHost({ platform: "win32", workingDirectory: "C:\\lab" });
      expect(formatExecutable(machine, argv0)).toBe(expected);
    },
  );
});
