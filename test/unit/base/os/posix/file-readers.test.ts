/** Compares `mayRead` with what the kernel lets the account do. */

import { spawnSync } from "node:child_process";
import { chmodSync, chownSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { dlopen } from "bun:ffi";
import { describe, expect, it, onTestFinished } from "vitest";
import { mayRead } from "../../../../../src/base/os/posix/file-readers.ts";
import { LIBC } from "../../../../../src/base/os/posix/libc.ts";

/** The ID of the account "nobody", and of its group. */
const ID = 65_534;
const AS_ACCOUNT = [`--reuid=${ID}`, `--regid=${ID}`, "--init-groups"];
const canSwitch = spawnSync("setpriv", [...AS_ACCOUNT, "true"]).status === 0;
if (!canSwitch) console.warn("skipped: the readers of a file (needs root and setpriv)");

const TAG = { owner: 1, user: 2, owningGroup: 4, group: 8, mask: 16, others: 32 };
/** The permissions of each entry of an access control list. Named entries are for `ID`. */
type Acl = Partial<Record<keyof typeof TAG, number>>;

function setAcl(path: string, acl: Acl): void {
  const all: Acl = { owner: 6, owningGroup: 0, mask: 4, others: 0, ...acl };
  const entries = Object.entries(TAG).flatMap(([name, tag]) => {
    const permissions = all[name as keyof Acl];
    return permissions === undefined ? [] : [tag | (permissions << 16), ID];
  });
  const value = Uint32Array.of(2, ...entries);
  const signature = { args: ["ptr", "ptr", "ptr", "usize", "i32"], returns: "i32" } as const;
  const { setxattr } = dlopen(LIBC, { setxattr: signature }).symbols;
  const name = Buffer.from("system.posix_acl_access\0");
  expect(setxattr(Buffer.from(`${path}\0`), name, value, value.byteLength, 0)).toBe(0);
}

describe.skipIf(!canSwitch)("mayRead", () => {
  it.each<[boolean, { uid?: number; gid?: number; mode?: number; parent?: number; acl?: Acl }]>([
    [false, {}],
    [true, { uid: ID }],
    [true, { gid: ID }],
    [false, { gid: ID, mode: 0o600 }],
    [false, { gid: ID, parent: 0o700 }],
    [true, { acl: { user: 4 } }],
    [true, { acl: { group: 4 } }],
    [false, { acl: { user: 4, mask: 2 } }],
    [false, { gid: ID, acl: { owningGroup: 0 } }],
    [false, { gid: ID, acl: { user: 0, owningGroup: 4 } }],
  ])(
    "returns %s for a file with %j",
    (expected, { uid = 0, gid = 0, mode = 0o640, parent = 0o711, acl }) => {
      // TMPDIR may be private, and then no other account can reach a file below it.
      const directory = mkdtempSync("/tmp/raft-readers-");
      onTestFinished(() => rmSync(directory, { recursive: true }));
      const path = join(directory, "file");
      writeFileSync(path, "");
      chownSync(path, uid, gid);
      chmodSync(path, mode);
      chmodSync(directory, parent);
      if (acl !== undefined) setAcl(path, acl);
      expect(spawnSync("setpriv", [...AS_ACCOUNT, "cat", path]).status === 0).toBe(expected);
      expect(mayRead(ID, path)).toBe(expected);
    },
  );
});
