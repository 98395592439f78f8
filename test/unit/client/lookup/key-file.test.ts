/** Tests where commands look for the key file, and which key files they trust. */

import {
  chmodSync,
  chownSync,
  lchownSync,
  mkdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { CommandError } from "../../../../src/cli/exit-codes.ts";
import { withLookupErrors } from "../../../../src/cli/host/lookup-failure.ts";
import { findKey, defaultKeyPaths } from "../../../../src/client/lookup/key-file.ts";
import { openAppend } from "../../../../src/base/os/file-system.ts";
import { isExposed } from "../../../../src/base/os/config-file.ts";
import { formatKeyFile } from "../../../../src/network/transport/key-file.ts";
import { generateKey } from "../../../../src/network/transport/key.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

/** A user ID that belongs to no account on this machine. */
const OTHER_USER_ID = 60_001;

describe("findKey", () => {
  const root = temporaryDirectory("key", afterAll);
  const machine = fakeHost({
    environment: { XDG_CONFIG_HOME: root },
    executableDirectory: join(root, "beside"),
  });
  const [executableKeyPath = "", configKeyPath = ""] = defaultKeyPaths(machine);
  mkdirSync(join(root, "beside"));
  mkdirSync(join(root, "raft"));

  function writeKey(path: string, cluster: string): void {
    writeFileSync(
      path,
      formatKeyFile(generateKey(cluster, (count) => new Uint8Array(count).fill(7))),
    );
    chmodSync(path, 0o600);
  }

  function expectRejected(message?: RegExp): void {
    const find = () => withLookupErrors(() => findKey(null, machine));
    expect(find).toThrow(CommandError);
    expect(find).toThrow(expect.objectContaining({ exitCode: 8 }));
    expect(find).toThrow(message);
  }

  it("looks for the key file next to the executable first, and then in the configuration directory", () => {
    expect([executableKeyPath, configKeyPath]).toEqual([
      join(root, "beside", "raft.key"),
      join(root, "raft", "raft.key"),
    ]);
    expect(findKey(null, machine)).toBe(null);
    writeKey(configKeyPath, "g5");
    expect(findKey(null, machine)?.key.cluster).toBe("g5");
    // If the executable's directory is really a file, the search continues with the next location.
    expect(findKey(null, { ...machine, executableDirectory: configKeyPath })?.key.cluster).toBe(
      "g5",
    );
    writeKey(executableKeyPath, "g4");
    expect(findKey(null, machine)?.key.cluster).toBe("g4");
  });

  it.runIf(process.getuid?.() === 0)(
    "rejects another user's key file in a shared directory, unless --key-file specifies that file",
    () => {
      writeKey(executableKeyPath, "evil");
      chownSync(executableKeyPath, OTHER_USER_ID, OTHER_USER_ID);
      expect(findKey(null, machine)?.key.cluster).toBe("evil");
      // Make the directory writable by every user, like /tmp.
      chmodSync(join(root, "beside"), 0o1777);
      expectRejected(/raft\.key: it belongs to user 60001 .*\n.* --key-file \S+raft\.key/);
      expect(findKey(executableKeyPath, machine)?.key.cluster).toBe("evil");
      expect(() => openAppend(executableKeyPath)).toThrow("the file belongs to user 60001");
      chownSync(join(root, "beside"), OTHER_USER_ID, OTHER_USER_ID);
      expect(findKey(null, machine)?.key.cluster).toBe("evil");
      rmSync(executableKeyPath);
      symlinkSync(configKeyPath, executableKeyPath);
      lchownSync(executableKeyPath, OTHER_USER_ID + 1, OTHER_USER_ID + 1);
      expectRejected();
    },
  );
});

describe("isExposed", () => {
  const TYPES = { ext4: 0xef53, tmpfs: 0x01021994, FAT: 0x4d44, FUSE: 0x65735546, unknown: null };

  it.each([
    ["ext4", "640", false],
    ["ext4", "602", true],
    ["ext4", "777", true],
    ["tmpfs", "444", true],
    ["FAT", "644", false],
    ["FUSE", "644", true],
    ["FUSE", "777", false],
    ["unknown", "644", true],
    ["unknown", "777", false],
  ] as const)("excuses only a file system without modes (%s, mode %s)", (type, mode, expected) => {
    expect(isExposed(parseInt(mode, 8), TYPES[type])).toBe(expected);
  });
});
