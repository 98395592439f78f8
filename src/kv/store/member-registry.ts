/** Holds the servers that have registered themselves for etcd's member list. */

import type { LogIndex } from "../../base/types.ts";
import { MAX_MEMBERS, type MemberRegistration } from "../../formats/kv/members.ts";

/** The limit on the characters in all texts of a registration, which the quota does not count. */
const MAX_REGISTRATION_LENGTH = 16_384;

/** A registered server. */
export interface StoreMember extends MemberRegistration {
  /** The log index of the server's latest registration. */
  readonly index: LogIndex;
}

/** Adds or replaces a member, unless that exceeds a limit. Returns the members, sorted by ID. */
export function withMember(
  members: readonly StoreMember[],
  member: StoreMember,
): readonly StoreMember[] {
  const { name, version, loopbackId, incarnation, clientUrls } = member;
  const { length } = [name, version, loopbackId, incarnation, ...clientUrls].join(" ");
  const others = members.filter(({ id }) => id !== member.id);
  if (others.length >= MAX_MEMBERS || length > MAX_REGISTRATION_LENGTH) return members;
  return [...others, member].sort((a, b) => (a.id < b.id ? -1 : 1));
}
