/** Tests how a node opens and monitors its data directory, and the errors that it reports. */

import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { seededRandom } from "../../../src/base/random.ts";
import { CommandSuggestions } from "../../../src/diagnostics/command-suggestions.ts";
import { unauthenticatedKey } from "../../../src/index.ts";
import { startSystemNode } from "../../../src/node/system.ts";
import { type DataDirectory, openDataDirectory } from "../../../src/node/data-directory.ts";
import { errorToNodeEnd } from "../../../src/node/shutdown.ts";
import { systemClock } from "../../../src/base/os/clock.ts";
import type { Disk, DiskSpace } from "../../../src/base/os/disk.ts";
import { systemEntropy } from "../../../src/base/os/entropy.ts";
import { openRealDisk } from "../../../src/base/os/real-disk.ts";
import { textChecksum } from "../../../src/formats/bytes.ts";
import { readIdentity, writeIdentity } from "../../../src/storage/directory/identity.ts";
import { LOG_LIMITS } from "../../../src/storage/types.ts";
import { nodeOptionsWith } from "../../support/node/node-options.ts";
import { boundSocket } from "../../support/sockets.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";
import {
  appendText,
  flushAll,
  BOOTSTRAP_RECORD,
  FRESH_IDENTITY,
  drainMicrotasks,
  SMALL_LIMITS,
} from "../../support/storage/log-fixture.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";

/** Opens the data directory of node 1 on `disk`. Queries for free disk space return `space`. */
function open(disk: Disk, limits = LOG_LIMITS, space: DiskSpace | null = null): DataDirectory {
  return openDataDirectory({
    path: "/data",
    cluster: "raft",
    id: 1,
    entropy: systemEntropy,
    clock: systemClock,
    userHost: "ana@lab-07",
    key: unauthenticatedKey("raft"),
    suggestions: new CommandSuggestions("./raft", "raft"),
    storage: {
      unsupportedReasonOf: () => null,
      lock: () => ({
        ok: true,
        lock: { updateHolder: () => {}, release: () => {}, abandon: () => {} },
      }),
      openDisk: () => disk,
      isNetworkDisk: () => false,
      queryDiskSpace: (_, done) => done(space),
      limits,
      syncProblem: null,
    },
  });
}

/** Returns the error that `run` throws, or its result if it does not throw. */
function thrownBy(run: () => unknown): unknown {
  try {
    return run();
  } catch (error) {
    return error;
  }
}

/** Opens a data directory on `disk` and brings it into the state of a running member. */
function openAsMember(disk: Disk): DataDirectory {
  const directory = open(disk);
  directory.writeBootstrapRecord(BOOTSTRAP_RECORD, 0);
  directory.becomeMember(BOOTSTRAP_RECORD);
  directory.openStorage(BOOTSTRAP_RECORD, () => {});
  directory.tick(1_000);
  directory.rememberAddress(2, { host: "10.0.0.8", port: 7_402 });
  directory.tick(2_000);
  return directory;
}

const segmentNameOf = (disk: Disk): string =>
  disk.list().find((name) => name.endsWith("log")) ?? "";

describe("DataDirectory", () => {
  it("subtracts a safety reserve and recent writes from the free disk space", async () => {
    const space = { freeBytes: 1_000_000, diskBytes: 4_000_000 };
    const directory = open(new FakeDisk(), SMALL_LIMITS, space);
    directory.writeBootstrapRecord(BOOTSTRAP_RECORD, 0);
    directory.becomeMember(BOOTSTRAP_RECORD);
    const { log } = directory.openStorage(BOOTSTRAP_RECORD, () => {});
    expect(directory.availableBytes).toBe(Infinity);
    directory.tick(1_000);
    expect(directory.availableBytes).toBe(800_000);
    appendText(log, 1, ["x".repeat(1_000)]);
    expect(directory.availableBytes).toBe(800_000 - log.recordBytes);
    expect(log.recordBytes).toBeGreaterThan(1_000);
    // A follower that catches up fills many segments between two checks of the free space. The
    // new segments and the records in them must not both be subtracted.
    while (log.recordBytes < 500_000) {
      appendText(log, 1, ["x".repeat(5_000)]);
      await flushAll(log);
    }
    expect(directory.availableBytes).toBeGreaterThan(200_000);
    expect(directory.availableBytes).toBeLessThan(300_000);
    space.freeBytes = 100_000;
    directory.tick(2_000);
    expect(directory.availableBytes).toBe(0);
  });

  it.each(["identity", "segment"])(
    "stops a running node if one of its files is deleted (file: %s)",
    (file) => {
      const path = temporaryDirectory("directory");
      for (const disk of [new FakeDisk(), openRealDisk(path, true)]) {
        const directory = openAsMember(disk);
        const name = file === "identity" ? file : segmentNameOf(disk);
        const bytes = disk.open(name, false).readSync(0, 100);
        disk.remove(name);
        // A segment file that is replaced by a copy must also count as deleted.
        if (file === "segment") disk.open(name, true).writeSync(0, bytes);
        expect(thrownBy(() => directory.tick(2_999))).toBeUndefined();
        const error = thrownBy(() => directory.tick(3_000));
        expect(error).toMatchObject({
          code: "DATA_CORRUPT",
          message:
            `/data/${name} was deleted or replaced while the node was running\n` +
            "The node has stopped, because it can no longer store entries safely. Start it again as you did before. " +
            'Then, to add it to cluster "raft" again, ' +
            "run this on the machine of any other member:\n" +
            "    ./raft members replace 1 --cluster raft",
        });
        directory.abandon();
      }
    },
  );

  it("keeps the node running if the inode number of its identity file changes, as happens on FAT file systems", () => {
    const disk = new FakeDisk();
    const directory = openAsMember(disk);
    const bytes = disk.open("identity", false).readSync(0, disk.open("identity", false).size());
    disk.remove("identity");
    disk.open("identity", true).writeSync(0, bytes);
    expect(thrownBy(() => directory.tick(3_000))).toBeUndefined();
    directory.abandon();
  });

  it("forgets the addresses of the other IP family, but not because of a local peer", () => {
    const directory = open(new FakeDisk());
    const hostsAfter = (id: number, host: string) => {
      directory.rememberAddress(id, { host, port: 7_402 });
      return directory.rememberedAddresses().map((address) => address.host);
    };
    hostsAfter(2, "10.0.0.8");
    expect(hostsAfter(3, "fd00::9")).toEqual(["fd00::9"]);
    expect(hostsAfter(4, "127.0.0.1")).toEqual(["fd00::9", "127.0.0.1"]);
    directory.abandon();
  });

  it("saves a peer's new address without blocking the event loop on a disk sync", async () => {
    const disk = new FakeDisk();
    const directory = open(disk);
    directory.rememberAddress(2, { host: "10.0.0.8", port: 7_402 });
    const blocking = {
      syncDirectory: { value: () => expect.unreachable("a sync blocked the event loop") },
    };
    Object.defineProperties(disk, blocking);
    directory.tick(2_000);
    directory.rememberAddress(2, { host: "10.0.0.9", port: 7_402 });
    await drainMicrotasks();
    directory.tick(3_000);
    await drainMicrotasks();
    disk.powerCut(() => 0.99);
    const read = readIdentity(disk);
    expect(read).toMatchObject({ ok: true, identity: { addresses: { 2: "10.0.0.9:7402" } } });
  });

  it("saves a time of contact every two minutes, and at shutdown", async () => {
    const disk = new FakeDisk();
    const directory = open(disk);
    const saved = () => {
      const read = readIdentity(disk);
      return read?.ok === true ? read.identity.contacts?.map(({ atMs }) => atMs / 1_000) : read;
    };
    const savedAfter = async (seconds: number) => {
      directory.rememberContact(2, seconds * 1_000);
      directory.tick(seconds * 1_000);
      await drainMicrotasks();
      return saved();
    };
    for (const [seconds, expected] of [
      [10, undefined],
      [100, undefined],
      [135, [135]],
      [140, [135]],
    ] as const)
      expect(await savedAfter(seconds)).toEqual(expected);
    directory.close();
    expect(saved()).toEqual([140]);
  });

  it("reports the cause and the restart command if the log cannot be created", () => {
    const disk = new FakeDisk();
    const directory = open(disk);
    disk.faults.push({ operation: "write", path: "", code: "ENOSPC", after: 0 });
    expect(() => directory.becomeMember(BOOTSTRAP_RECORD)).toThrow(
      /^cannot open the data directory \/data: .*ENOSPC[^]*start the node again\.$/,
    );
  });

  /**
   * Performs the writes of a member's first start, skipping those that an earlier start completed.
   */
  function start(disk: FakeDisk): void {
    const directory = open(disk, SMALL_LIMITS);
    if (directory.identity.bootstrapRecord === null)
      directory.writeBootstrapRecord(BOOTSTRAP_RECORD, 0);
    if (!directory.identity.member) directory.becomeMember(BOOTSTRAP_RECORD);
    directory.openStorage(BOOTSTRAP_RECORD, expect.unreachable);
    directory.abandon();
  }

  it.each(["crash", "power cut"])(
    "lets a node start once there is space, even if the disk filled up during its first start (after a %s)",
    (failure) => {
      let failures = 0;
      for (let bytes = 0, hasSucceeded = false; !hasSucceeded; bytes += 250) {
        const disk = new FakeDisk({ capacityBytes: bytes });
        const error = thrownBy(() => start(disk));
        hasSucceeded = error === undefined;
        if (!hasSucceeded) {
          const end = { type: "disk", text: expect.stringContaining("ENOSPC") };
          expect(errorToNodeEnd(error, "/data"), `${bytes} bytes`).toEqual(end);
          failures += 1;
        }
        if (failure === "power cut") disk.powerCut(seededRandom(bytes));
        else disk.crash();
        disk.capacityBytes = Number.MAX_SAFE_INTEGER;
        expect(() => start(disk), `${bytes} bytes, then unlimited`).not.toThrow();
      }
      expect(failures).toBeGreaterThan(60);
    },
  );
});

describe("startSystemNode", () => {
  it("removes a newly created data directory if the start fails, but keeps existing files", async () => {
    const folder = temporaryDirectory("refused");
    const other = await boundSocket("127.0.0.1");
    onTestFinished(() => void other.close());
    const { port } = other.address();
    const dataDir = join(folder, "4");
    const start = nodeOptionsWith({ key: unauthenticatedKey("raft"), id: 4, port, dataDir });
    await expect(startSystemNode(start)).rejects.toThrow(`cannot listen on UDP port ${port}`);
    expect(existsSync(dataDir)).toBe(false);
    writeIdentity(openRealDisk(dataDir, true), { ...FRESH_IDENTITY, cluster: "raft", id: 4 });
    await expect(startSystemNode(start)).rejects.toThrow(`cannot listen on UDP port ${port}`);
    expect(readdirSync(dataDir)).toContain("identity");
    const foreignDir = join(folder, "theirs");
    mkdirSync(foreignDir);
    writeFileSync(join(foreignDir, "notes.txt"), "");
    await expect(startSystemNode({ ...start, dataDir: foreignDir })).rejects.toThrow(
      "theirs: it contains unrelated files, such as notes.txt",
    );
    expect(readdirSync(foreignDir)).toEqual(["notes.txt"]);
  });
});

describe("startSystemNode on the data of a future release", () => {
  it("fails with UNSUPPORTED_FORMAT before it locks the directory", async () => {
    const dataDir = temporaryDirectory("future-release");
    const identity = '{"format":999000000}';
    writeFileSync(join(dataDir, "identity"), `${identity}\n${textChecksum(identity)}\n`);
    // Taking the lock would replace this file, and releasing the lock would delete it.
    writeFileSync(join(dataDir, "lock.holder"), "{}");
    const starting = startSystemNode(
      nodeOptionsWith({ id: 1, key: unauthenticatedKey("raft"), dataDir }),
    );
    await expect(starting).rejects.toMatchObject({ code: "UNSUPPORTED_FORMAT" });
    expect(readdirSync(dataDir).toSorted()).toEqual(["identity", "lock.holder"]);
  });
});
