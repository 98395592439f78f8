/** Reads and writes the file in which `raft up` remembers the options of a node. */

import { join } from "node:path";
import { isClusterName } from "../../base/limits.ts";
import { quoted } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { errorReason } from "../../diagnostics/directory-errors.ts";
import { listNames, readSmallFile, writeFileAtomically } from "../../os/file-system.ts";

/**
 * The name is hidden, because the file outlasts a wipe, and every release refuses to initialize a
 * directory that contains a visible file that it does not know.
 */
const OPTIONS_FILE = ".options.json";
const MAX_FILE_BYTES = 65_536;

/** The options that define a node. All others apply to one start only. */
export const REMEMBERED_FLAGS = [
  "cluster",
  "size",
  "voters",
  "peers",
  "key-file",
  "listen",
  "port",
  "mtu",
  "http",
  "http-token-file",
  "http-tls",
  "etcd",
  "etcd-advertise",
  "etcd-insecure",
  "tls-cert",
  "tls-key",
  "tls-ca",
  "ui",
  "ui-port",
  "proxy-origin",
] as const;

/** The name of an option that a node remembers. */
export type RememberedFlag = (typeof REMEMBERED_FLAGS)[number];

/** Values of options as on a command line. Files are absolute paths, and never their contents. */
export type OptionValues = Readonly<Partial<Record<RememberedFlag, string>>>;

/** The content of the file. The property names are its JSON keys, and must not change. */
export interface StoredOptions {
  /** The cluster of the node, which need not have come from `--cluster`. */
  readonly cluster: string;
  /** The ID of the node, or null for all nodes of `raft up --local`. */
  readonly id: NodeId | null;
  readonly options: OptionValues;
}

/** Returns the path of the options file in a data directory. */
export function optionsPath(directory: string): string {
  return join(directory, OPTIONS_FILE);
}

/** Reports whether this user can see an options file, valid or not, in a data directory. */
export function hasOptionsFile(directory: string): boolean {
  return listNames(directory).includes(OPTIONS_FILE);
}

/** Returns the stored options, null if there are none, or the reason why the file is unusable. */
export function readOptionsFile(directory: string): StoredOptions | string | null {
  if (!hasOptionsFile(directory)) return null;
  const path = optionsPath(directory);
  try {
    const text = new TextDecoder().decode(readSmallFile(path, MAX_FILE_BYTES)?.bytes);
    return validate(JSON.parse(text));
  } catch (error) {
    return error instanceof SyntaxError ? "it is not valid JSON" : errorReason(path, error);
  }
}

/**
 * Replaces the options file atomically and durably, unless it already has this content.
 *
 * @throws {DiskFailure} If the file cannot be written. The previous file then remains.
 */
export function writeOptionsFile(directory: string, stored: StoredOptions): void {
  if (Bun.deepEquals(readOptionsFile(directory), stored)) return;
  writeFileAtomically(optionsPath(directory), Buffer.from(`${JSON.stringify(stored, null, 2)}\n`));
}

function validate(content: unknown): StoredOptions | string {
  const { cluster, id, options } = isObject(content) ? content : {};
  const hasOwner = isClusterName(cluster) && (id === null || typeof id === "number");
  if (!hasOwner || !isObject(options)) return 'it needs the fields "cluster", "id" and "options"';
  for (const [name, value] of Object.entries(options)) {
    // Do not skip an option of a later release, because it may restrict access to a service.
    if (!REMEMBERED_FLAGS.some((flag) => flag === name))
      return `this release does not know the option ${quoted(name)}`;
    if (typeof value !== "string") return `the value of ${quoted(name)} is not a string`;
  }
  return { cluster, id, options };
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
