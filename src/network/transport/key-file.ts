/** Formats and parses the text of key files (WIRE.md, "Key files"). */

import {
  type ClusterKey,
  fingerprintOf,
  validateClusterName,
  keyFromSecret,
  unauthenticatedKey,
  withPreviousKey,
} from "./key.ts";

const KEY_FILE_HEADER = "raft key 1";

/**
 * Formats a key as the text of a key file. The secret comes last, so that a file that has lost its
 * end is invalid. Otherwise it could look like the file of a finished rotation.
 */
export function formatKeyFile(key: ClusterKey): string {
  const { cluster, client, staticPublicKey, node, previous } = key;
  const lines =
    node === null
      ? [`client ${client.toHex()}`, `nodes ${staticPublicKey.toHex()}`]
      : [`secret ${formatSecret(key)}`];
  if (previous !== null)
    lines.unshift(`previous ${previous.auth === "none" ? "none" : formatSecret(previous)}`);
  return [KEY_FILE_HEADER, `cluster ${cluster}`, ...lines, ""].join("\n");
}

/** Formats a secret together with its fingerprint, which serves as a checksum. */
function formatSecret(key: ClusterKey): string {
  const fingerprint = fingerprintOf({ ...key, auth: "key" });
  return `${(key.node?.secret ?? new Uint8Array(0)).toHex()} ${fingerprint}`;
}

/**
 * Parses the text of a cluster key file or a client key file.
 *
 * @returns The key, or a reason that the caller can print after the file name and a colon.
 */
export function parseKeyFile(
  text: string,
):
  | { readonly ok: true; readonly key: ClusterKey }
  | { readonly ok: false; readonly reason: string } {
  const failure = (reason: string) => ({ ok: false, reason }) as const;
  if (text.length > 4_096)
    return failure("the file is longer than 4096 characters, so it is not a key file");
  const lines = text.split(/[\r\n]/).map((line) => line.trim());
  const [header, clusterLine, ...rest] = lines.filter(
    (line) => line !== "" && !line.startsWith("#"),
  );
  if (header === undefined) return failure("the file is empty");
  if (header.includes("\0"))
    return failure("this is not a key file, or it has another encoding\nSave the key as UTF-8.");
  if (header !== KEY_FILE_HEADER) {
    return /^raft key \d+$/.test(header)
      ? failure(
          `the file has the format "${header}", but this version of raft supports only "${KEY_FILE_HEADER}"`,
        )
      : failure(`the first line is not "${KEY_FILE_HEADER}", so this is not a key file`);
  }
  const cluster = /^cluster (.*)$/.exec(clusterLine ?? "")?.[1];
  if (cluster === undefined) return failure('the second line must be "cluster NAME"');
  const problem = validateClusterName(cluster);
  if (problem !== null) return failure(problem);
  const clientMatch = /^client ([0-9a-f]{64})\nnodes ([0-9a-f]{64})$/i.exec(rest.join("\n"));
  if (clientMatch !== null) {
    const [client, staticPublicKey] = [
      Uint8Array.fromHex(clientMatch[1]!),
      Uint8Array.fromHex(clientMatch[2]!),
    ];
    return {
      ok: true,
      key: { cluster, auth: "key", client, staticPublicKey, node: null, previous: null },
    };
  }
  const previousLine = /^previous\b/i.test(rest[0] ?? "") ? rest.shift()! : null;
  const key = parseSecret("secret", rest[0] ?? "", cluster);
  if (typeof key === "string") return failure(key);
  if (rest.length > 1) return failure('no line may follow the line "secret"');
  if (previousLine === null) return { ok: true, key };
  const previous = /^previous none$/i.test(previousLine)
    ? unauthenticatedKey(cluster)
    : parseSecret("previous", previousLine, cluster);
  if (typeof previous === "string") return failure(previous);
  return { ok: true, key: withPreviousKey(key, previous) };
}

/** Returns the key in a line that starts with `name`, or the reason why the line is invalid. */
function parseSecret(name: string, line: string, cluster: string): ClusterKey | string {
  const match = RegExp(`^${name} ([0-9a-f]{64})(?: ([0-9a-f]{8}))?$`).exec(line.toLowerCase());
  if (match === null)
    return `the line "${name}" is missing or incomplete, so the file may be copied only in part`;
  const [, secret = "", fingerprint] = match;
  const key = keyFromSecret(cluster, "key", Uint8Array.fromHex(secret));
  if (fingerprint === undefined || fingerprint === fingerprintOf(key)) return key;
  return `the line "${name}" does not match the fingerprint at its end, so the file is damaged`;
}
