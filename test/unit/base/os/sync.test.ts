/** Tests the syncs of macOS on real files, with a stand-in for its fcntl(F_FULLFSYNC). */

import * as fs from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { makeDirectory, writeNewFile } from "../../../../src/base/os/file-system.ts";
import { rewriteKeyFile } from "../../../../src/base/os/key-file.ts";
import { openOfflineDisk, openRealDisk } from "../../../../src/base/os/real-disk.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

const system = vi.hoisted(() => ({ fcntl: (_fd: number): number => 0, errno: 0 }));

// The module looks for the call while it loads.
vi.mock("../../../../src/base/os/sync.ts", async (load) => {
  const { platform } = process;
  const getBuiltinModule = process.getBuiltinModule.bind(process);
  const symbols = { fcntl: (fd: number) => system.fcntl(fd), __error: () => 1 };
  const ffi = { dlopen: () => ({ symbols }), read: { i32: () => system.errno } };
  const loadModule = (name: string) => (name === "bun:ffi" ? ffi : getBuiltinModule(name));
  Object.defineProperty(process, "platform", { value: "darwin" });
  Object.assign(process, { getBuiltinModule: loadModule });
  try {
    return await load();
  } finally {
    Object.defineProperty(process, "platform", { value: platform });
    Object.assign(process, { getBuiltinModule });
  }
});

const { EINTR, EIO, ENOTSUP, ENOTTY } = constants.errno;
const BYTES = Buffer.from("key");

let directory: string;
/** The inode numbers of the files and directories that have had a full sync. */
let synced: number[];

const inodeOf = (...names: string[]): number => fs.statSync(join(directory, ...names)).ino;

/** Makes the next `count` full syncs fail. */
function failWith(errno: number, count = Infinity): void {
  system.errno = errno;
  system.fcntl = () => (count-- > 0 ? -1 : 0);
}

function syncLog(disk = openRealDisk(directory, false)): void {
  const file = disk.open("log", true);
  onTestFinished(() => file.close());
  file.fsyncSync();
}

function rewriteKey(): void {
  rewriteKeyFile(join(directory, "raft.key"), "new", () => true, {
    maxBytes: 100,
    isSpecified: true,
  });
}

beforeEach(() => {
  directory = temporaryDirectory("sync");
  synced = [];
  system.fcntl = (fd) => {
    synced.push(fs.fstatSync(fd).ino);
    return 0;
  };
});

describe.skipIf(process.platform === "win32")("the full sync of macOS", () => {
  it("reaches a new file and its directory, and a key that is rewritten", () => {
    writeNewFile(join(directory, "raft.key"), BYTES);
    expect(synced.splice(0)).toEqual([inodeOf("raft.key"), inodeOf()]);
    rewriteKey();
    expect(synced).toEqual([inodeOf("raft.key"), inodeOf("raft.key")]);
  });

  it("reaches the parent of each new directory", () => {
    makeDirectory(join(directory, "a", "b"));
    expect(synced).toEqual([inodeOf("a"), inodeOf()]);
  });

  it("reaches the log and the data directory, also in the background", async () => {
    const disk = openRealDisk(directory, false);
    syncLog(disk);
    disk.syncDirectory();
    expect(await new Promise((done) => disk.syncDirectoryAsync(done))).toBeNull();
    expect(synced).toEqual([inodeOf("log"), inodeOf(), inodeOf()]);
  });

  it.each([ENOTSUP, ENOTTY])("is required only for a node's data (error %i)", (errno) => {
    failWith(errno);
    const reason = expect.stringContaining("does not support F_FULLFSYNC");
    expect(syncLog).toThrow(expect.objectContaining({ code: "ENOTSUP", reason }));
    makeDirectory(join(directory, "backup"));
    syncLog(openOfflineDisk(join(directory, "backup")));
    writeNewFile(join(directory, "raft.key"), BYTES);
    rewriteKey();
    expect(fs.readFileSync(join(directory, "raft.key"), "utf8")).toBe("new");
  });

  it("reports a failing disk for every kind of file", async () => {
    failWith(EIO);
    const failure = expect.objectContaining({ code: "EIO" });
    expect(syncLog).toThrow(failure);
    expect(() => syncLog(openOfflineDisk(directory))).toThrow(failure);
    expect(() => writeNewFile(join(directory, "raft.key"), BYTES)).toThrow(failure);
    const disk = openRealDisk(directory, false);
    expect(await new Promise((done) => disk.syncDirectoryAsync(done))).toEqual(failure);
  });

  it("is repeated if a signal interrupts it", () => {
    failWith(EINTR, 2);
    expect(syncLog).not.toThrow();
  });
});
