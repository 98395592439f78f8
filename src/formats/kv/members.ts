/** Defines what a server with an etcd port records about itself in the store, and its encoding. */

import type { Incarnation } from "../../base/types.ts";
import type { BinaryReader, BinaryWriter } from "./binary.ts";

/** The number of registered servers at which the store ignores further ones. */
export const MAX_MEMBERS = 256;

/** The description of one server. Snapshots store these fields by name. */
export interface MemberRegistration {
  /** The member ID that etcd's clients see, from 0 to 2^63 - 1. */
  readonly id: bigint;
  readonly name: string;
  /** The release of raft that the server runs, so that a later release can check for old ones. */
  readonly version: string;
  /** A text that is equal for servers that can reach each other's loopback addresses. */
  readonly loopbackId: string;
  /** The incarnation of the node that runs the server. */
  readonly incarnation: Incarnation;
  readonly clientUrls: readonly string[];
}

/** Writes a registration. The order of its fields must never change. */
export function writeRegistration(writer: BinaryWriter, member: MemberRegistration): void {
  const { id, name, version, loopbackId, incarnation, clientUrls } = member;
  writer.leaseId(id);
  writer.integer(clientUrls.length);
  for (const text of [...clientUrls, name, version, loopbackId, incarnation]) writer.text(text);
}

/**
 * Reads what {@link writeRegistration} has written.
 *
 * @throws {RangeError} If the bytes are invalid.
 */
export function readRegistration(reader: BinaryReader): MemberRegistration {
  const id = reader.leaseId();
  const clientUrls: string[] = [];
  for (let count = reader.integer(); count > 0; count--) clientUrls.push(reader.text());
  return {
    id,
    clientUrls,
    name: reader.text(),
    version: reader.text(),
    loopbackId: reader.text(),
    incarnation: reader.text(),
  };
}
