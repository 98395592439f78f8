/**
 * Tests that no reader of `raft.env` or `raft.key` uses a file that another user has planted. The
 * other user acts between two calls to the file system, and the tests try every such moment.
 */

import { execFileSync } from "node:child_process";
import type * as Fs from "node:fs";
import { join } from "node:path";
import { describe, expect, it, vi } from "vitest";
import { systemClock } from "../../../../src/base/os/clock.ts";
import { DiskFailure } from "../../../../src/base/os/disk.ts";
import { CommandError } from "../../../../src/cli/exit-codes.ts";
import { replaceKeyFile } from "../../../../src/keys/commands/key-rotation.ts";
import { KeyWatcher } from "../../../../src/cli/up/key-watcher.ts";
import { withEnvFile } from "../../../../src/client/lookup/env-file.ts";
import { findKey } from "../../../../src/client/lookup/key-file.ts";
import { LookupError } from "../../../../src/client/lookup/lookup-error.ts";
import { formatKeyFile } from "../../../../src/network/transport/key-file.ts";
import {
  generateKey,
  isSameKey,
  unauthenticatedKey,
  withPreviousKey,
} from "../../../../src/network/transport/key.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";
import { seededEntropy } from "../../../support/transport/seeded-entropy.ts";

const hooks = vi.hoisted(() => ({ beforeCall: (): void => {} }));

vi.mock("node:fs", async (load) => {
  const real = await load<typeof Fs>();
  const intercept = (module: object): object =>
    Object.fromEntries(
      Object.entries(module).map(([name, value]) => [
        name,
        /^([lf]?stat|statfs|open|readFile|readlink)(Sync)?$/.test(name)
          ? (...args: unknown[]): unknown => (hooks.beforeCall(), value(...args))
          : value,
      ]),
    );
  return { ...intercept(real), promises: intercept(real.promises) };
});

const fs = await vi.importActual<typeof Fs>("node:fs");

/** A user ID that belongs to no account on this machine. */
const OTHER_USER_ID = 60_001;
const NO_KEY = unauthenticatedKey("lab");
const [OWN_KEY, PLANTED_KEY] = [1, 2].map((seed) =>
  withPreviousKey(generateKey("lab", seededEntropy(seed)), NO_KEY),
) as [typeof NO_KEY, typeof NO_KEY];
const TEXTS = {
  "raft.env": { own: "RAFT_CLUSTER=own", planted: "RAFT_CLUSTER=planted" },
  "raft.key": { own: formatKeyFile(OWN_KEY), planted: formatKeyFile(PLANTED_KEY) },
};

const hostIn = (executableDirectory: string) => fakeHost({ executableDirectory });

interface Reader {
  readonly name: string;
  readonly file: keyof typeof TEXTS;
  /** Runs the reader, and reports whether it has accepted the planted content. */
  readonly run: (directory: string) => boolean | Promise<boolean>;
}

const READERS: readonly Reader[] = [
  {
    name: "withEnvFile",
    file: "raft.env",
    run: (directory) => withEnvFile(hostIn(directory)).environment["RAFT_CLUSTER"] === "planted",
  },
  {
    name: "findKey",
    file: "raft.key",
    run: (directory) => isSameKey(findKey(null, hostIn(directory))?.key ?? NO_KEY, PLANTED_KEY),
  },
  {
    name: "KeyWatcher",
    file: "raft.key",
    async run(directory) {
      const context = { machine: hostIn(directory), clock: systemClock };
      const key = await new KeyWatcher(NO_KEY, null, context).check();
      return isSameKey(key ?? NO_KEY, PLANTED_KEY);
    },
  },
  {
    name: "replaceKeyFile",
    file: "raft.key",
    run(directory) {
      replaceKeyFile(join(directory, "raft.key"), OWN_KEY, false);
      return false;
    },
  },
];

/**
 * Creates a shared and a private directory. The file `source` has the planted content, but belongs
 * to this user.
 */
function createScene({ file, run }: Reader) {
  const [shared, home] = [temporaryDirectory("shared"), temporaryDirectory("home")];
  fs.chmodSync(shared, 0o777);
  const source = join(home, "source");
  fs.writeFileSync(source, TEXTS[file].planted, { mode: 0o600 });
  /** Reports whether the reader reads or overwrites `source`, which `after` must put back. */
  const usesSource = async (directory: string, after = (): void => {}): Promise<boolean> => {
    let isUsed = false;
    try {
      isUsed = await run(directory);
    } catch (error) {
      if (![LookupError, DiskFailure, CommandError].some((type) => error instanceof type))
        throw error;
    } finally {
      hooks.beforeCall = () => {};
    }
    after();
    if (isUsed || fs.statSync(source).isFIFO()) return isUsed;
    return fs.readFileSync(source, "utf8") !== TEXTS[file].planted;
  };
  return { shared, home, source, path: join(shared, file), usesSource };
}

const KINDS = ["a symbolic link", "a hard link", "a named pipe", "another user's file"];

describe.each(READERS)("$name", (reader) => {
  it.for(KINDS)(
    "never uses %s that comes and goes in a shared directory",
    async (kind, context) => {
      const { shared, home, source, path, usesSource } = createScene(reader);
      if (kind === "another user's file") {
        if (process.getuid?.() !== 0) context.skip("another user's file (needs root)");
        fs.chownSync(source, OTHER_USER_ID, OTHER_USER_ID);
      } else if (kind === "a named pipe") {
        fs.rmSync(source);
        execFileSync("mkfifo", ["-m", "600", source]);
      }
      const link = { "a symbolic link": fs.symlinkSync, "a hard link": fs.linkSync }[kind];
      for (const hasOwnFile of [false, true]) {
        if (hasOwnFile) fs.writeFileSync(path, TEXTS[reader.file].own, { mode: 0o600 });
        let isPlanted = false;
        const setPlanted = (isWanted: boolean): void => {
          if (isWanted === isPlanted) return;
          isPlanted = isWanted;
          if (isWanted && hasOwnFile) fs.renameSync(path, join(home, "own"));
          if (isWanted) (link ?? fs.renameSync)(source, path);
          else if (link === undefined) fs.renameSync(path, source);
          else fs.rmSync(path);
          if (!isWanted && hasOwnFile) fs.renameSync(join(home, "own"), path);
        };
        // The file is in place only during the calls from `from` to `to`, or only during the
        // others.
        let maxCalls = 1;
        for (let from = 0; from <= maxCalls; from += 1)
          for (let to = from; to <= maxCalls; to += 1)
            for (const isInside of [true, false]) {
              let calls = 0;
              hooks.beforeCall = () => {
                setPlanted((calls >= from && calls < to) === isInside);
                calls += 1;
              };
              const isUsed = await usesSource(shared, () => setPlanted(false));
              expect(isUsed, JSON.stringify({ hasOwnFile, from, to, isInside })).toBe(false);
              maxCalls = Math.max(maxCalls, calls);
            }
        expect(maxCalls).toBeGreaterThan(1);
      }
    },
  );

  it("uses this user's own file in a shared directory", async () => {
    const { shared, source, path, usesSource } = createScene(reader);
    fs.renameSync(source, path);
    expect(await usesSource(shared, () => fs.renameSync(path, source))).toBe(true);
  });

  it("follows links in private directories, also with .. below a linked directory", async () => {
    const { home, source, usesSource } = createScene(reader);
    const [real, linked] = [join(home, "real"), join(temporaryDirectory("other"), "linked")];
    fs.mkdirSync(real, { mode: 0o755 });
    fs.symlinkSync(real, linked);
    fs.linkSync(source, join(home, "hard"));
    fs.symlinkSync("../hard", join(real, reader.file));
    expect(await usesSource(linked)).toBe(true);
  });

  it("does not follow a private link on through a link in a shared directory", async () => {
    const { home, source, path, usesSource } = createScene(reader);
    fs.symlinkSync(source, path);
    fs.symlinkSync(path, join(home, reader.file));
    expect(await usesSource(home)).toBe(false);
  });

  it("gives up on a loop of links", async () => {
    const { home, usesSource } = createScene(reader);
    fs.symlinkSync(reader.file, join(home, reader.file));
    expect(await usesSource(home)).toBe(false);
  });
});
