/** The cluster's key, its file, and every key that is made of it (WIRE.md, "Keys"). */

import {
  type KeyObject,
  createPrivateKey,
  createPublicKey,
  createSecretKey,
  diffieHellman,
  hkdfSync,
} from "node:crypto";
import { isClusterName } from "../base/limits.ts";
import { printableJson } from "../base/text.ts";
import type { Entropy } from "../os/clock.ts";
import type { ClusterKey } from "./types.ts";

/** Bytes of every secret and of every derived key. */
export const KEY_BYTES = 32;
export const MAC_BYTES = 16;

const SALT = "raft wire 3";
const KEY_FILE_TITLE = "raft key 1";
const NO_BYTES = new Uint8Array(0);

/** Says what is wrong with a cluster's name, or null. */
export function clusterNameProblem(cluster: string): string | null {
  const shown = printableJson(cluster.slice(0, 64));
  const rule = 'use 1 to 32 letters, digits, ".", "_" or "-", and start with a letter or digit';
  return isClusterName(cluster) ? null : `${shown} is not a valid cluster name; ${rule}`;
}

/** The key that anybody who knows the name can derive: it keeps damage and other clusters out, not
 *  people. */
export function openKey(cluster: string): ClusterKey {
  const name = new TextEncoder().encode(cluster);
  return keyOf(cluster, "open", derive(name, "open cluster"));
}

/** A fresh secret for `raft key new`. */
export function newKey(cluster: string, entropy: Entropy): ClusterKey {
  return keyOf(cluster, "key", entropy(KEY_BYTES));
}

/** The part of it with which one can send and read: its holder can be no node and stop none. */
export function clientKey(key: ClusterKey): ClusterKey {
  return { ...key, node: null, former: null };
}

/** A new key for a cluster that runs: whoever has this understands both. As long as the former one
 *  is that of an open cluster, the cluster is open. */
export function withFormer(key: ClusterKey, former: ClusterKey): ClusterKey {
  return { ...key, auth: former.auth, former };
}

/** All that is understood, the one that is tried first in front. */
export function keysOf(key: ClusterKey): readonly ClusterKey[] {
  return key.former === null ? [key] : [key, key.former];
}

function keyOf(cluster: string, auth: ClusterKey["auth"], secret: Uint8Array): ClusterKey {
  const pair = pairOf(derive(secret, "nodes"));
  const node = { secret, key: derive(secret, "node"), pair };
  const client = derive(secret, "client");
  return { cluster, auth, client, nodes: pair.publicKey, node, former: null };
}

/** The text of a key file: lines that a person can read and compare. */
export function renderKeyFile({ cluster, client, nodes, node, former }: ClusterKey): string {
  const secrets =
    node === null
      ? `client ${hexOf(client)}\nnodes ${hexOf(nodes)}`
      : `secret ${hexOf(node.secret)}`;
  const secret = former?.auth === "open" ? "open" : hexOf(former?.node?.secret ?? NO_BYTES);
  const also = former === null ? "" : `\nformer ${secret}`;
  return `${KEY_FILE_TITLE}\ncluster ${cluster}\n${secrets}${also}\n`;
}

/** Reads a key file's text. The reason is a whole clause that follows the file's name and a
 *  colon. */
export function parseKeyFile(
  text: string,
):
  | { readonly ok: true; readonly key: ClusterKey }
  | { readonly ok: false; readonly reason: string } {
  const no = (reason: string) => ({ ok: false, reason }) as const;
  if (text.length > 4_096)
    return no("the file is longer than 4096 characters, so it is not a key file");
  const lines = text.split(/\r?\n/).map((line) => line.trim());
  const [title, clusterLine, ...rest] = lines.filter(
    (line) => line !== "" && !line.startsWith("#"),
  );
  if (title === undefined) return no("the file is empty");
  if (title !== KEY_FILE_TITLE) {
    return /^raft key \d+$/.test(title)
      ? no(
          `the file has the format "${title}", but this version of raft supports only "${KEY_FILE_TITLE}"`,
        )
      : no(`the first line is not "${KEY_FILE_TITLE}", so this is not a key file`);
  }
  const cluster = /^cluster (.*)$/.exec(clusterLine ?? "")?.[1];
  if (cluster === undefined) return no('the second line must be "cluster NAME"');
  const problem = clusterNameProblem(cluster);
  if (problem !== null) return no(problem);
  const clients = /^client ([0-9a-f]{64})\nnodes ([0-9a-f]{64})$/i.exec(rest.join("\n"));
  if (clients !== null) {
    const [client, nodes] = [bytesOf(clients[1]!), bytesOf(clients[2]!)];
    return { ok: true, key: { cluster, auth: "key", client, nodes, node: null, former: null } };
  }
  const secret = /^secret ([0-9a-f]{64})$/i.exec(rest[0] ?? "")?.[1];
  if (secret === undefined)
    return no('the third line must be "secret" followed by 64 hexadecimal digits');
  const key = keyOf(cluster, "key", bytesOf(secret));
  if (rest.length === 1) return { ok: true, key };
  const former = /^former (open|[0-9a-f]{64})$/i.exec(rest[1] ?? "")?.[1];
  if (former === undefined || rest.length > 2)
    return no(
      'only one line may follow the secret: "former" followed by the previous key (64 hexadecimal digits, or "open")',
    );
  const before = former === "open" ? openKey(cluster) : keyOf(cluster, "key", bytesOf(former));
  return { ok: true, key: withFormer(key, before) };
}

/** Four bytes: in beacons they tell "same name, other key" apart. While a key is changed it is that
 *  of the former one, which everybody has. */
export function keyTagOf(key: ClusterKey): number {
  return tagOf((key.former ?? key).client);
}

/** Whether a beacon's tag is that of a key that is understood here. */
export function hasKeyTag(key: ClusterKey, tag: number): boolean {
  return keysOf(key).some(({ client }) => tagOf(client) === tag);
}

/** Derived once: a node compares all beacons that it has heard with them at every check. */
const tags = new WeakMap<Uint8Array, number>();

function tagOf(client: Uint8Array): number {
  const tag = tags.get(client) ?? numberIn(derive(client, "tag"));
  tags.set(client, tag);
  return tag;
}

/** An X25519 pair. */
export interface Pair {
  readonly privateKey: KeyObject;
  readonly publicKey: Uint8Array;
}

/** What stands before the 32 bytes of a key where a key is read. */
const PRIVATE_DER = Buffer.from("302e020100300506032b656e04220420", "hex");
const PUBLIC_DER = Buffer.from("302a300506032b656e032100", "hex");

/** 32 random bytes to a pair. */
export function pairOf(bytes: Uint8Array): Pair {
  const der = Buffer.concat([PRIVATE_DER, bytes]);
  const privateKey = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
  const spki = createPublicKey(privateKey).export({ format: "der", type: "spki" });
  return { privateKey, publicKey: Uint8Array.from(spki.subarray(PUBLIC_DER.length)) };
}

/** What only the holders of one of the two private halves know. null: a public key that leaves no
 *  secret. */
export function sharedSecret({ privateKey }: Pair, other: Uint8Array): Uint8Array | null {
  const key = Buffer.concat([PUBLIC_DER, other]);
  try {
    const publicKey = createPublicKey({ key, format: "der", type: "spki" });
    return diffieHellman({ privateKey, publicKey });
  } catch {
    return null;
  }
}

/** What the opener says is sealed with the first, what the asked one says with the other. */
export type ConnectionKeys = readonly [KeyObject, KeyObject];

/** `shared`: of the opener's pair with the asked one's, and with the nodes'. */
export function connectionKeys(
  roleKey: Uint8Array,
  shared: readonly Uint8Array[],
  transcript: readonly Uint8Array[],
): ConnectionKeys {
  const secret = Buffer.concat([...shared, roleKey]);
  const keys = derive(secret, Buffer.concat(transcript), 2 * KEY_BYTES);
  return [createSecretKey(keys.subarray(0, KEY_BYTES)), createSecretKey(keys.subarray(KEY_BYTES))];
}

/** Proves that whoever made it has the key. */
export function macOf(key: Uint8Array, ...parts: readonly Uint8Array[]): Uint8Array {
  return derive(key, Buffer.concat(parts), MAC_BYTES);
}

/** Four bytes, big-endian. */
export function numberIn(bytes: Uint8Array, at = 0): number {
  const low = (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
  return bytes[at]! * 2 ** 24 + low;
}

/** 32 hex digits to 16 bytes, and any other even number of digits. */
export function bytesOf(hex: string): Uint8Array {
  return Uint8Array.from(Buffer.from(hex, "hex"));
}

/** What arrives is a Buffer, which needs no view to be read. */
export function hexOf(bytes: Uint8Array): string {
  if (bytes instanceof Buffer) return bytes.toString("hex");
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("hex");
}

/** Everything that is derived or proven, by one function. */
function derive(secret: Uint8Array, info: Uint8Array | string, bytes = KEY_BYTES): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", secret, SALT, info, bytes));
}
