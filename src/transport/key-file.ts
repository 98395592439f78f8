/** Split from a larger file. */

import { bytesOf, hexOf } from "./bytes.ts";
import { type ClusterKey, clusterNameProblem, keyOf, openKey, withFormer } from "./key.ts";

const KEY_FILE_TITLE = "raft key 1";
const NO_BYTES = new Uint8Array(0);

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
