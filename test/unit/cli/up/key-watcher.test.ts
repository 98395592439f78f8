/** Tests which contents of its key file a running node follows, and how it reports the others. */

import { chmodSync, chownSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { KeyWatcher } from "../../../../src/cli/up/key-watcher.ts";
import { systemClock } from "../../../../src/base/os/clock.ts";
import { formatKeyFile } from "../../../../src/network/transport/key-file.ts";
import {
  type ClusterKey,
  generateKey,
  toClientKey,
  unauthenticatedKey,
  withPreviousKey,
} from "../../../../src/network/transport/key.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";
import { seededEntropy } from "../../../support/transport/seeded-entropy.ts";

const keyOf = (seed: number) => generateKey("lab", seededEntropy(seed));
const [A, B, C, NONE] = [keyOf(1), keyOf(2), keyOf(3), unauthenticatedKey("lab")];
const BA = withPreviousKey(B, A);

/** Starts to watch a file that contains `key`. There is no file yet if `key` is NONE. */
function watch(key: ClusterKey, maySkipSteps = false) {
  const directory = temporaryDirectory("key");
  const path = join(directory, "raft.key");
  const write = (content: ClusterKey | string, to = path): void =>
    writeFileSync(to, typeof content === "string" ? content : formatKeyFile(content), {
      mode: 0o600,
    });
  if (key !== NONE) write(key);
  const context = { machine: fakeHost({ executableDirectory: directory }), clock: systemClock };
  return {
    watcher: new KeyWatcher(key, key === NONE ? null : path, context, { maySkipSteps }),
    path,
    write,
  };
}

describe("KeyWatcher", () => {
  it("reports a file as outdated from its node's finish until it has the finished key", async () => {
    const { watcher, write } = watch(BA);
    watcher.follow(B);
    expect(watcher.state()).toMatchObject({ isOutdated: true, problem: { cause: "unfinished" } });
    for (const content of [BA, A, ""]) {
      write(content);
      expect([await watcher.check(), watcher.key, watcher.state().isOutdated]).toEqual([
        null,
        B,
        true,
      ]);
    }
    write(B);
    await watcher.check();
    expect(watcher.state()).toMatchObject({ isOutdated: false, problem: null });
  });

  it.each([
    ["the start of a rotation", A, BA],
    ["its end", BA, B],
    ["the start of the next one", BA, withPreviousKey(C, B)],
    ["another rotation from the same key", BA, withPreviousKey(C, A)],
    ["a first key", NONE, withPreviousKey(A, NONE)],
  ])("follows %s", async (_, from, to) => {
    const { watcher, path, write } = watch(from);
    expect([await watcher.check(), watcher.state()]).toEqual([
      null,
      { path, problem: null, isOutdated: false },
    ]);
    write(to);
    expect([await watcher.check(), await watcher.check(), watcher.key]).toEqual([to, null, to]);
  });

  it.each([
    ["an empty file", BA, "", /is empty/],
    ["a half-copied file", BA, formatKeyFile(BA).split(/(?=secret)/)[0]!, /only in part/],
    ["a client key", BA, toClientKey(B), /client key/],
    ["the key of another cluster", A, { ...BA, cluster: "other" }, /cluster "other"/],
    ["a finished file whose key is new to the node", A, B, /no rotation leads/],
    ["a first key that skips the rotation", NONE, A, /no rotation leads/],
    ["the file from before the rotation", BA, A, /earlier step/],
    ["a file that brings a dropped key back", B, BA, /has been finished/],
    ["a file that ends the authentication", A, withPreviousKey(B, NONE), /no rotation leads/],
  ])("retains its key and reports %s", async (_, from, content, reason) => {
    const { watcher, write } = watch(from);
    write(content);
    expect([await watcher.check(), watcher.key ?? NONE]).toEqual([null, from]);
    expect(watcher.state().problem?.reason).toMatch(reason);
  });

  it("may miss a step in a process without a node, but still does not go back", async () => {
    const { watcher, write } = watch(A, true);
    write(B);
    expect(await watcher.check()).toEqual(B);
    write(BA);
    expect(await watcher.check()).toBeNull();
  });

  it("reports a deleted or exposed file until it is corrected", async () => {
    const { watcher, path, write } = watch(A);
    const check = async () => [await watcher.check(), watcher.state().problem?.cause];
    rmSync(path);
    expect(await check()).toEqual([null, "unusable"]);
    write(BA);
    chmodSync(path, 0o644);
    expect(await check()).toEqual([null, "exposed"]);
    chmodSync(path, 0o640);
    expect(await check()).toEqual([BA, undefined]);
  });

  it("follows a symbolic link that is renamed over the file", async () => {
    const { watcher, path, write } = watch(A);
    write(BA, `${path}.target`);
    symlinkSync(`${path}.target`, `${path}.link`);
    renameSync(`${path}.link`, path);
    expect(await watcher.check()).toEqual(BA);
  });

  it.runIf(process.getuid?.() === 0)(
    "ignores a first key that another user has planted",
    async () => {
      const { watcher, path, write } = watch(NONE);
      write(withPreviousKey(A, NONE));
      chmodSync(dirname(path), 0o1777);
      chownSync(path, 60_001, 60_001);
      expect(await watcher.check()).toBeNull();
      expect(watcher.state().problem?.reason).toContain("user 60001");
    },
  );

  it("ignores a later key behind a link in a shared directory", async () => {
    const { watcher, path, write } = watch(A);
    write(BA, `${path}.target`);
    rmSync(path);
    symlinkSync(`${path}.target`, path);
    chmodSync(dirname(path), 0o1777);
    expect(await watcher.check()).toBeNull();
    expect(watcher.state().problem?.reason).toContain("is a symbolic link");
  });

  it("reports a file system that does not respond", () => {
    let nowMs = 0;
    const context = { machine: fakeHost({}), clock: { ...systemClock, monotonicMs: () => nowMs } };
    const watcher = new KeyWatcher(A, "/mnt/raft.key", context, {
      read: () => new Promise(() => {}),
    });
    void watcher.check();
    expect(watcher.state().problem).toBeNull();
    nowMs = 10_000;
    expect(watcher.state().problem?.reason).toContain("does not respond");
  });
});
