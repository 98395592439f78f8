/**
 * `raft up --print-systemd-unit`: prints a systemd unit on stdout and the commands that install it
 * on stderr.
 */

import { dirname, join } from "node:path/posix";
import { hasControlCharacter, shellQuote } from "../../base/text.ts";
import { KEY_FILE_NAME } from "../../client/lookup/key-file.ts";
import {
  absolutePath,
  type HostEnvironment,
  serviceConfigDirectory,
  serviceDataDirectory,
} from "../../client/lookup/paths.ts";
import {
  LOOPBACK_VARIABLE,
  MULTICAST_PORT_VARIABLE,
  OFF,
  readVariable,
} from "../../client/lookup/variables.ts";
import { orNull } from "../../base/os/disk.ts";
import {
  inaccessibleParentOf,
  fileIdentity,
  isPublicExecutable,
  isSameFile,
  realPath,
} from "../../base/os/file-system.ts";
import { openRealDisk } from "../../base/os/real-disk.ts";
import { findUnrelatedFile } from "../../storage/directory/files.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import type { FlagDefinition } from "../args/options.ts";
import { parseEtcdAddress, parseHttpAddress } from "../args/values.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, type ExitCode, UsageError } from "../exit-codes.ts";
import { readLockState, readLocalIdentity } from "../host/node-data.ts";
import { sudoUserDataDirectory } from "../host/paths.ts";
import { hasAbsoluteDataDir } from "./existing-data.ts";
import { checkNoHiddenMember } from "./hidden-members.ts";
import { type NodeSettings, type UpSettings } from "./node-options.ts";
import { TLS_FILE_FLAGS } from "../service/port-options.ts";
import { formatInstallCommands, formatSystemdUnit } from "./systemd-unit.ts";
import { VERBATIM } from "../output/terminal.ts";
import { UP_FLAGS, type UpOption } from "./options.ts";

/** The path at which the executable is installed if the service cannot run it in place. */
const INSTALLED_EXECUTABLE = "/usr/local/bin/raft";
/** Matches the directories that systemd hides from the service, or that a reboot empties. */
const UNAVAILABLE_PATH = /^\/(home|root|run|tmp|var\/tmp|dev)\//;
/** The options of `raft up` that the service's command line omits or sets to another value. */
const REPLACED_FLAGS = new Set([
  "print-systemd-unit",
  "cluster",
  "data-dir",
  "key-file",
  "http-token-file",
  ...TLS_FILE_FLAGS,
]);
/**
 * The environment variables that are copied into the systemd unit, because they affect a node and
 * have no command-line option.
 */
const INHERITED_VARIABLES = [LOOPBACK_VARIABLE, MULTICAST_PORT_VARIABLE];
const MIN_UNPRIVILEGED_PORT = 1_024;

/**
 * Prints the systemd unit for the node, and the commands that install it. Changes no files.
 *
 * @throws {CommandError} If the service cannot use the data directory, or would start empty beside
 *   the data of its cluster.
 */
export async function printUnit(
  args: ArgumentReader<UpOption>,
  { nodes: [node], suggestions, keyPath }: UpSettings,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal, machine, selfCommand, argv } = context;
  const { id } = node;
  const { cluster } = node.key;
  const stateDirectory = serviceDataDirectory(machine, cluster, id);
  const configDirectory = serviceConfigDirectory(machine, cluster);
  const dataDirectory = chooseDataDirectory(node, args.text("data-dir") !== null, machine);
  const isInstalled = fileIdentity(stateDirectory) !== null;
  // The command that installs a unit always names a directory, so the standard one is no choice.
  const insists = hasAbsoluteDataDir(args, machine) && dataDirectory !== stateDirectory;
  if (!isInstalled && !insists) await checkNoHiddenMember(node, dataDirectory, context);

  const [self = "", ...script] = selfCommand;
  const isUsable = !UNAVAILABLE_PATH.test(self) && isPublicExecutable(self);
  const executable = isUsable || script.length > 0 ? self : INSTALLED_EXECUTABLE;
  const serviceKey = join(configDirectory, KEY_FILE_NAME);
  // Prefer a key that is already installed for the service, because it may have been rotated since
  // it was copied from the user's key file.
  const keepsKey = args.text("key-file") === null && fileIdentity(serviceKey) !== null;
  const secrets = [
    { flag: "--key-file", from: keepsKey ? serviceKey : keyPath, to: serviceKey },
    {
      flag: "--http-token-file",
      from: args.text("http-token-file"),
      to: join(configDirectory, `http-token-${id}`),
    },
    ...TLS_FILE_FLAGS.map((name) => ({
      flag: `--${name}`,
      from: args.text(name),
      to: join(configDirectory, `${name}-${id}.pem`),
    })),
  ];
  const specifiedSecrets = secrets.flatMap(({ from, ...rest }) =>
    from === null ? [] : { ...rest, from: absolutePath(machine, from) },
  );
  const command = [executable, ...script, "up", ...inheritedFlags(args), "--cluster", cluster];
  command.push(
    "--data-dir",
    dataDirectory,
    ...specifiedSecrets.flatMap(({ flag, to }) => [flag, to]),
  );
  // `readUpSettings` accepts such data without a key only if the user has given `--key-file off`.
  if (keyPath === null && !keepsKey && readLocalIdentity(node.dataDir)?.requiresKey === true)
    command.push("--key-file", OFF);
  if (command.some(hasControlCharacter))
    throw new UsageError("a systemd unit cannot contain control characters", false);

  const service = {
    ...{ id, cluster, command, stateDirectory, dataDirectory, configDirectory },
    environment: INHERITED_VARIABLES.flatMap((name) => {
      const value = readVariable(machine.environment, name);
      return value === "" ? [] : `${name}=${value}`;
    }),
    closedParent: UNAVAILABLE_PATH.test(dataDirectory) ? null : inaccessibleParentOf(dataDirectory),
    hasPrivilegedPort: [
      node.port,
      args.read("http", parseHttpAddress, null)?.port,
      args.read("etcd", parseEtcdAddress, null)?.port,
    ].some((port) => (port || Infinity) < MIN_UNPRIVILEGED_PORT),
  };
  const copies = specifiedSecrets.filter(({ from, to }) => !isSameFile(from, to));
  const mustStop = !isInstalled && readLockState(dataDirectory) !== null;
  const commands = formatInstallCommands(service, {
    stopCommand: mustStop ? suggestions.command(`stop ${id}`) : null,
    executable: executable === self ? null : { from: self, to: executable },
    secrets: copies,
  });
  await terminal.writeOutput(`${formatSystemdUnit(service)}\n`, VERBATIM);
  // One of the commands below has started this process, and its user should see only errors.
  if (Bun.deepEquals([...selfCommand, ...argv], [...command, "--print-systemd-unit"])) return 0;
  terminal.printMessage("Nothing has been changed. To install and start this service, run:");
  for (const line of commands) terminal.printMessage(`    ${line}`);
  terminal.printMessage(`The service keeps its data in ${dataDirectory}.`);
  if (machine.envFile !== undefined)
    terminal.printMessage(
      `The unit includes the options from ${machine.envFile.path}, and does not read that file.`,
    );
  for (const { from, to } of copies)
    terminal.printMessage(`The service reads ${to}, which is a copy of ${from}.`);
  return 0;
}

/**
 * Chooses the service's data directory and resolves symbolic links. The choice is the directory
 * that the user specified, or else the one that already has the node's data, or else the service's
 * state directory.
 */
function chooseDataDirectory(
  node: NodeSettings,
  isSpecified: boolean,
  machine: HostEnvironment,
): string {
  const { id, key, dataDir } = node;
  const state = serviceDataDirectory(machine, key.cluster, id);
  const installed = realPath(state);
  const existing = [dataDir, sudoUserDataDirectory(machine, key.cluster, id)?.directory].find(
    (directory) => directory !== undefined && readLocalIdentity(directory) !== null,
  );
  const chosen = isSpecified ? dataDir : (installed ?? existing ?? state);
  const directory = realPath(chosen) ?? chosen;
  const isLink = installed !== join(realPath(dirname(state)) ?? "", String(id));
  if (installed !== null && !isLink) {
    if (directory === installed) return state;
    throw new CommandError(
      `cannot use ${directory}: the service of node ${id} already keeps its data in ${state}\n` +
        `To use the existing data, omit --data-dir. Otherwise, stop the service and move ${state} elsewhere first.`,
      8,
    );
  }
  checkContents(directory, node);
  return directory;
}

/**
 * Rejects a directory that holds anything but this node's data, because the installation gives the
 * directory and its contents to the service's user.
 */
function checkContents(directory: string, { id, key }: NodeSettings): void {
  const owner = readLocalIdentity(directory);
  if (owner?.id === id && owner.cluster === key.cluster) return;
  const otherFile = orNull(() => findUnrelatedFile(openRealDisk(directory, false))) ?? null;
  if (owner === null && otherFile === null) return;
  const reason =
    owner === null
      ? `it contains other files, such as ${shellQuote(otherFile ?? "")}`
      : `it belongs to node ${owner.id} of cluster "${owner.cluster}"`;
  throw new CommandError(
    `cannot use ${directory} as the data directory: ${reason}\nSpecify another directory with --data-dir.`,
    8,
  );
}

/** Returns the flags that the service takes unchanged, including those from the environment. */
function inheritedFlags(args: ArgumentReader<UpOption>): readonly string[] {
  const flags = Object.entries(UP_FLAGS) as [UpOption, FlagDefinition][];
  return flags.flatMap(([name, { type, impliedValue }]) => {
    if (REPLACED_FLAGS.has(name)) return [];
    if (type === "boolean" || impliedValue === "on")
      return args.isEnabled(name) ? [`--${name}`] : [];
    const value = args.text(name);
    return value === null ? [] : [`--${name}`, value];
  });
}
