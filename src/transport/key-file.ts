/** Formats and parses the text of key files (WIRE.md, "Key files"). */

import { fromHex, toHex } from "./bytes.ts";
import {
  type ClusterKey,
  validateClusterName,
  keyFromSecret,
  unauthenticatedKey,
  withPreviousKey,
} from "./key.ts";

const KEY_FILE_HEADER = "raft key 1";
const NO_BYTES = new Uint8Array(0);

/** Formats a key as the text of a key file. */
export function formatKeyFile({
  cluster,
  client,
  staticPublicKey,
  node,
  previous,
}: ClusterKey): string {
  const secrets =
    node === null
      ? `client ${toHex(client)}\nnodes ${toHex(staticPublicKey)}`
      : `secret ${toHex(node.secret)}`;
  const secret = previous?.auth === "none" ? "none" : toHex(previous?.node?.secret ?? NO_BYTES);
  const previousLine = previous === null ? "" : `\nprevious ${secret}`;
  return `${KEY_FILE_HEADER}\ncluster ${cluster}\n${secrets}${previousLine}\n`;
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
  const lines = text.split(/\r?\n/).map((line) => line.trim());
  const [header, clusterLine, ...rest] = lines.filter(
    (line) => line !== "" && !line.startsWith("#"),
  );
  if (header === undefined) return failure("the file is empty");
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
    const [client, staticPublicKey] = [fromHex(clientMatch[1]!), fromHex(clientMatch[2]!)];
    return {
      ok: true,
      key: { cluster, auth: "key", client, staticPublicKey, node: null, previous: null },
    };
  }
  const secret = /^secret ([0-9a-f]{64})$/i.exec(rest[0] ?? "")?.[1];
  if (secret === undefined)
    return failure('the third line must be "secret" followed by 64 hexadecimal digits');
  const key = keyFromSecret(cluster, "key", fromHex(secret));
  if (rest.length === 1) return { ok: true, key };
  if (/^former\s/i.test(rest[1] ?? ""))
    return failure(
      'an earlier version of raft wrote the line "former" in a rotation (UNSUPPORTED_FORMAT)\n' +
        "Finish the rotation with that version. Or use a copy of the file in which you have " +
        'replaced "former" with "previous", or "former open" with "previous none".',
    );
  const previousSecret = /^previous (none|[0-9a-f]{64})$/i.exec(rest[1] ?? "")?.[1];
  if (previousSecret === undefined || rest.length > 2)
    return failure(
      'only one line may follow the secret: "previous" followed by the previous key (64 hexadecimal digits, or "none")',
    );
  const previousKey =
    previousSecret.toLowerCase() === "none"
      ? unauthenticatedKey(cluster)
      : keyFromSecret(cluster, "key", fromHex(previousSecret));
  return { ok: true, key: withPreviousKey(key, previousKey) };
}
