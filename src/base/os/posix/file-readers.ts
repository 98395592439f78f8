/** Determines whether another account may read a file, by the rules of Linux (acl(5)). */

import { realpathSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { CString, read } from "bun:ffi";
import { orNull } from "../disk.ts";
import { permissionLibc } from "./libc.ts";

const [READ, SEARCH] = [4, 1];
/** The kinds of entries in an access control list, apart from the owner's and the others'. */
const ACL_TAG = { user: 2, owningGroup: 4, group: 8 } as const;
const ACL_HEADER_BYTES = 4;
const ACL_ENTRY_BYTES = 8;
/** Linux's limits on the size of an extended attribute, and on the groups of a process. */
const MAX_ACL_BYTES = 65_536;
const MAX_GROUPS = 65_536;
/** The offset of `pw_gid` in `struct passwd`, which starts with the pointer to the name. */
const PASSWD_GID_OFFSET = 20;

interface AclEntry {
  readonly tag: number;
  readonly permissions: number;
  readonly id: number;
}

/**
 * Reports whether the account `uid` may read the file at `path`, and enter every directory above
 * it. The account's groups are those of the user database, as `id USER` prints them. Returns false
 * if the file or the C library is unavailable.
 */
export function mayRead(uid: number, path: string): boolean {
  const check = (): boolean => {
    const groups = groupsOf(uid);
    let current = realpathSync(path);
    if (!hasPermission(uid, groups, current, READ)) return false;
    while (current !== "/") {
      current = dirname(current);
      if (!hasPermission(uid, groups, current, SEARCH)) return false;
    }
    return true;
  };
  return orNull(check) ?? false;
}

function hasPermission(uid: number, groups: Uint32Array, path: string, wanted: number): boolean {
  const { mode, uid: owner, gid } = statSync(path);
  if (uid === owner) return ((mode >> 6) & wanted) !== 0;
  // If the file has a list, the group's bits of the mode are the limit for all of its entries.
  const mask = mode >> 3;
  const entries = readAcl(path) ?? [{ tag: ACL_TAG.owningGroup, permissions: mask, id: gid }];
  const ofUser = entries.filter(({ tag, id }) => tag === ACL_TAG.user && id === uid);
  const ofGroups = entries.filter(({ tag, id }) =>
    tag === ACL_TAG.owningGroup
      ? groups.includes(gid)
      : tag === ACL_TAG.group && groups.includes(id),
  );
  const matching = ofUser.length > 0 ? ofUser : ofGroups;
  if (matching.length === 0) return (mode & wanted) !== 0;
  return matching.some(({ permissions }) => (permissions & mask & wanted) !== 0);
}

function readAcl(path: string): readonly AclEntry[] | null {
  const bytes = Buffer.allocUnsafe(MAX_ACL_BYTES);
  const name = Buffer.from("system.posix_acl_access\0");
  const { getxattr } = permissionLibc();
  const size = Number(getxattr(Buffer.from(`${path}\0`), name, bytes, bytes.length));
  if (size < 0) return null;
  return Array.from({ length: (size - ACL_HEADER_BYTES) / ACL_ENTRY_BYTES }, (_, index) => {
    const at = ACL_HEADER_BYTES + index * ACL_ENTRY_BYTES;
    const [tag, permissions] = [bytes.readUInt16LE(at), bytes.readUInt16LE(at + 2)];
    return { tag, permissions, id: bytes.readUInt32LE(at + 4) };
  });
}

function groupsOf(uid: number): Uint32Array {
  const { getpwuid, getgrouplist } = permissionLibc();
  const account = getpwuid(uid);
  if (account === null) return new Uint32Array();
  // Copy the name, because the lookup of the groups may reuse the memory of `account`.
  const name = Buffer.from(`${new CString(read.ptr(account) as typeof account)}\0`);
  const groups = new Uint32Array(MAX_GROUPS);
  const count = Int32Array.of(groups.length);
  const found = getgrouplist(name, read.u32(account, PASSWD_GID_OFFSET), groups, count);
  return groups.subarray(0, found < 0 ? 0 : count[0]);
}
