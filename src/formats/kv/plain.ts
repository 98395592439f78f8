/**
 * Derives the plain form of a generated message type. The store holds millions of messages, and the
 * client library creates them without Protocol Buffers, so they carry no type name and few bigints.
 */

import type { Message } from "@bufbuild/protobuf";

/** The 64-bit fields that stay bigints, because IDs use all of their bits. */
export const ID_FIELDS = [
  "ID",
  "clusterId",
  "memberId",
  "memberID",
  "leader",
  "lease",
  "watchId",
] as const;

/** The property names of the fields whose names in etcd are not in camel case. */
export const RENAMED_FIELDS = {
  ID: "id",
  memberID: "memberId",
  TTL: "ttl",
  grantedTTL: "grantedTtl",
  peerURLs: "peerUrls",
  clientURLs: "clientUrls",
} as const;

/**
 * A generated message type as a read-only plain object, with these differences:
 *
 * - A 64-bit integer other than an ID is a number, which is clamped to ±(2^53 - 1).
 * - An enumeration is a number, because a client can send an invalid value.
 * - An absent message is null. The fields `header` and `kv` are never absent.
 * - Each alternative of a oneof is a property of its own. If it is not chosen, a message is omitted
 *   and any other type has its zero value.
 */
export type Plain<Generated> = {
  readonly [Name in keyof Generated as PropertyOf<Name, Generated[Name]>]-?: PlainValue<
    Name,
    Generated[Name]
  >;
} & {
  readonly [Each in AlternativesOf<Generated, Message> as Each["case"]]?: Plain<Each["value"]>;
} & {
  readonly [Each in AlternativesOf<Generated, bigint | Uint8Array> as Each["case"]]: PlainValue<
    Each["case"],
    Each["value"]
  >;
};

type AlternativesOf<Generated, Value> = Extract<
  Generated[keyof Generated],
  { case: string; value: Value }
>;

type PropertyOf<Name, Value> = Value extends { case: unknown }
  ? never
  : Name extends keyof typeof RENAMED_FIELDS
    ? (typeof RENAMED_FIELDS)[Name]
    : Exclude<Name, keyof Message>;

type PlainValue<Name, Value> = Value extends (infer Item)[]
  ? readonly PlainValue<Name, Item>[]
  : Value extends Message
    ? Plain<Value>
    : Value extends undefined
      ? AbsentValue<Name>
      : Value extends bigint | number
        ? IntegerValue<Name>
        : Value;

type AbsentValue<Name> = Name extends "header" | "kv" ? never : null;

type IntegerValue<Name> = Name extends (typeof ID_FIELDS)[number] ? bigint : number;
