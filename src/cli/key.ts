/** `raft key`: makes a key file, or shows which one is in force. */

import { listOf } from "../base/lists.ts";
import { DiskFailure } from "../storage/types.ts";
import {
  fileBytes,
  fileIdentity,
  rewriteKeyFile,
  strangerAt,
  writeNewFile,
} from "../storage/real-disk.ts";
import { systemEntropy } from "../transport/clock.ts";
import {
  clientKey,
  keyTagOf,
  newKey,
  openKey,
  parseKeyFile,
  renderKeyFile,
  withFormer,
} from "../transport/key.ts";
import type { ClusterKey } from "../transport/types.ts";
import { agrees, type CommandContext, type RaftCommand } from "./command.ts";
import { CommandError, UsageError, type ExitCode } from "./exit-codes.ts";
import { nodesNear } from "./local-nodes.ts";
import { absolutePath, type Machine, pathRules, SERVICE_USER } from "./places.ts";
import { FLAGS, parseClusterName } from "./settings.ts";
import {
  defaultCluster,
  findClusterKey,
  type FoundKey,
  type KeySearch,
  KEY_FILE_BYTES_MAX,
  readNamedFile,
  serviceKeyPath,
  TARGET_FLAGS,
  usualKeyPaths,
} from "./target.ts";

/** Beside the cluster's own. */
const CLIENTS_FILE_NAME = "client.key";

export const keyCommand: RaftCommand = {
  name: "key",
  summary: "makes key files, or shows which key is in force",
  notes: [
    "Copy the same raft.key beside raft on every machine: then only those who hold it can read, write and stop the cluster, and its name need not be typed.",
    "new writes the file that --key-file names, otherwise raft.key beside the executable. If the cluster is installed as a service, it writes /etc/raft/CLUSTER/raft.key instead.",
    "client writes client.key beside the key in force, for those who only send and read: copied to their machines as raft.key it makes no node, stops none and changes no members.",
    "A USB stick keeps no permissions: there a key is as private as the folder that it lies in.",
    "Where others may write to that folder, a raft.key of somebody else counts only when --key-file names it.",
    "Nodes that run without it are found by no command that has it. new --add changes the key of a cluster that runs, or gives an open one its first: the file then holds both, and says what to do with it.",
    "new --add rewrites the file in place, so its owner, mode and links are preserved. During such a rotation, client updates a client.key that was derived from the previous key.",
  ],
  words: { hint: "new | client | show", min: 1, max: 1, firstOf: ["new", "client", "show"] },
  args: { add: FLAGS.add, yes: FLAGS.yes, ...TARGET_FLAGS },
  examples: [
    ["key new", "raft.key beside raft, for the cluster that runs here, or raft"],
    ["key new --cluster g4", "for a cluster of another name"],
    ["key new --add", "another key for a cluster that runs, without a stop"],
    ["key client", "client.key, for those who only send and read"],
    ["key show", "which file is in force, without the secret"],
  ],
  exits: [4, 8, 130],
  changes: true,
  async run(args, context) {
    const { machine, terminal, executable } = context;
    const named = args.read("cluster", parseClusterName, null);
    const [action] = args.words;
    if (args.on("add") && action !== "new") args.problems.push("--add goes with new");
    args.check();
    const typedPath = args.text("key-file");
    const keyInUse = (): FoundKey | null =>
      findClusterKey({ named, typedPath, running: [] }, machine).found;
    if (action === "show") return show(keyInUse(), context);
    if (action === "client") return createClients(keyInUse(), context);
    const running = nodesNear(machine).filter(({ held }) => held !== null);
    const clusters = running.map((node) => node.cluster);
    if (args.on("add")) return addKey({ named, typedPath, running: clusters }, context);
    const cluster = named ?? defaultCluster(clusters, machine);
    // A file elsewhere changes nothing until somebody names it.
    const isUsed = typedPath === null && keyInUse() === null;
    if (isUsed && running.length > 0 && !args.on("yes")) {
      const nodes = listOf(running.map((node) => `node ${node.id} of cluster ${node.cluster}`));
      terminal.say(
        `here without a key: ${nodes}. Once there is one no command finds them any more: stop them first, or change the key while they run: ${executable} key new --add`,
      );
      const question = "make the key now all the same?";
      if (!(await agrees(question, "no key was made", context))) return 4;
    }
    const path = newPath(typedPath, cluster, machine);
    const key = newKey(cluster, systemEntropy);
    write(path, key, "name another with --key-file F");
    await terminal.out(`${path}\n`);
    terminal.say(
      `a key for cluster ${cluster}, ${fingerprint(key)}. Copy the file beside raft on each machine, then end with Ctrl-C the nodes that run without it and start them again: no command that has it finds them. Whoever holds it can read, write and stop the cluster`,
    );
    return 0;
  },
};

/** Where a new key file goes. */
function newPath(typed: string | null, cluster: string, machine: Machine): string {
  if (typed !== null) return absolutePath(machine, typed);
  const path = serviceKeyPath(machine, cluster) ?? usualKeyPaths(machine)[0];
  if (path !== undefined) return path;
  throw new UsageError("there is no usual place for it here; name one with --key-file F", false);
}

/** Puts a new key in front of the one in force, whose file it replaces; an open cluster's is its
 *  name. */
async function addKey(
  search: KeySearch,
  { machine, terminal, executable }: CommandContext,
): Promise<ExitCode> {
  const typed = search.typedPath === null ? null : absolutePath(machine, search.typedPath);
  const isNew = typed !== null && fileBytes(typed) === 0;
  const { cluster, found } = isNew
    ? { cluster: search.named ?? defaultCluster(search.running ?? [], machine), found: null }
    : findClusterKey(search, machine);
  const former = found?.key ?? openKey(cluster);
  const path = found?.path ?? newPath(typed, cluster, machine);
  const isService = path === serviceKeyPath(machine, cluster);
  if (former.node === null)
    throw new CommandError(`${path} is for sending and reading: this takes the cluster's own`, 8);
  if (former.former !== null)
    throw new CommandError(
      `${path} holds two keys already: finish that change first, by removing its line "former"`,
      8,
    );
  const key = newKey(former.cluster, systemEntropy);
  const both = withFormer(key, former);
  // Another user may have planted an empty file in order to read the key.
  const isReusable = found !== null || (fileIdentity(path) !== null && strangerAt(path) === null);
  if (isReusable) rewrite(path, both);
  else write(path, both, "name another with --key-file F");
  await terminal.out(`${path}\n`);
  terminal.say(
    [
      `a new key for cluster ${former.cluster}, ${fingerprint(key)}, beside the one until now. Nothing stops:`,
      isService
        ? `  1  copy the file to every machine of a node, and there: sudo install -o ${SERVICE_USER} -g ${SERVICE_USER} -m 640 FILE ${path}`
        : "  1  copy the file over raft.key on every machine of a node",
      isService
        ? `  2  restart one node after the other: sudo systemctl restart raft-${cluster}-ID`
        : `  2  restart one node after the other: ${executable} stop ID, and up again`,
      "  3  copy the file to whoever sends and reads, or make theirs with key client",
      '  4  remove the line "former" from each file and restart them again: the old key is over',
      "Running clients (lock, each, log -f, send -, http) reload their key file and need no restart.",
    ].join("\n"),
  );
  return 0;
}

/** A part of the key in force, for those who are to be no node and stop none. */
async function createClients(
  found: FoundKey | null,
  { machine, terminal, executable }: CommandContext,
): Promise<ExitCode> {
  if (found === null)
    throw new UsageError(`no key is in force here that it could be made of: ${executable} key new`);
  if (found.key.node === null)
    throw new CommandError(`${found.path} is for sending and reading itself: copy it`, 8);
  const { dirname, join } = pathRules(machine);
  const path = join(dirname(found.path), CLIENTS_FILE_NAME);
  const key = clientKey(found.key);
  const there = readNamedFile(CLIENTS_FILE_NAME, path, KEY_FILE_BYTES_MAX);
  const holds = (source: ClusterKey | null): boolean =>
    source !== null && new TextDecoder().decode(there?.bytes) === renderKeyFile(clientKey(source));
  if (holds(found.key.former)) rewrite(path, key);
  else if (there === null || holds(key)) write(path, key, "copy it as it is", found.path);
  else throw new CommandError(`${path} is not made of the key in force: move it away first`, 8);
  await terminal.out(`${path}\n`);
  terminal.say(
    `a key for sending to cluster ${found.key.cluster} and reading it. Copy it to their machines as raft.key, beside raft; whoever holds only this can be no node, stop none and change no members`,
  );
  return 0;
}

function rewrite(path: string, key: ClusterKey): void {
  rewriteKeyFile(path, renderKeyFile(key), (old) => parseKeyFile(old).ok);
}

/** `otherwise`: what else can be done when there is a file already. `model`: a file whose owner and
 *  mode the new one gets. */
function write(path: string, key: ClusterKey, otherwise: string, model?: string): void {
  try {
    writeNewFile(path, new TextEncoder().encode(renderKeyFile(key)), model);
  } catch (thrown) {
    if (!(thrown instanceof DiskFailure) || thrown.code !== "EEXIST") throw thrown;
    throw new CommandError(
      `${path} exists already: somebody may depend on it. Move it away first, or ${otherwise}`,
      8,
    );
  }
}

async function show(
  found: FoundKey | null,
  { machine, terminal, executable }: CommandContext,
): Promise<ExitCode> {
  if (found === null) {
    terminal.say(
      `no key: clusters are open, anyone on this network can read, write, falsify and stop them (${executable} key new)`,
    );
    terminal.say(`looked for ${usualKeyPaths(machine).join(" and ")}`);
    return 0;
  }
  await terminal.out(`${found.path}  cluster ${found.key.cluster}, ${fingerprint(found.key)}\n`);
  return 0;
}

/** Tells two keys apart without giving either away. */
function fingerprint(key: ClusterKey): string {
  const use = key.node === null ? ", for sending and reading" : "";
  return `fingerprint ${keyTagOf({ ...key, former: null })
    .toString(16)
    .padStart(8, "0")}${use}`;
}
