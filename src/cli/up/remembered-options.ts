/**
 * Completes the options of `raft up` with those of the node's previous start, and saves the result.
 * An option comes from the command line, or else from the environment, or else from the options
 * file. All three are text, and pass through the same validation.
 *
 * Only the command line changes what a node remembers. A variable applies while it is set, so
 * deleting it takes effect at the next start.
 */

import { join } from "node:path";
import { messageOf, shellQuote } from "../../base/text.ts";
import { advice } from "../../diagnostics/format.ts";
import { LOCAL_CLUSTER } from "../../lookup/cluster-choice.ts";
import { absolutePath, serviceDataDirectory } from "../../lookup/paths.ts";
import { DEFAULT_CLUSTER } from "../../lookup/variables.ts";
import { DiskFailure } from "../../os/disk.ts";
import { isDirectory, listDirectories } from "../../os/file-system.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { OFF } from "../args/options.ts";
import { parseClusterName, parseNodeId } from "../args/values.ts";
import { type CommandContext, formatCommandLine } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { readLocalIdentity, readLockState } from "../host/local-nodes.ts";
import { isUserDataDirectory } from "../host/paths.ts";
import type { Logger, LogSettings } from "../output/logger.ts";
import {
  belongsToUnit,
  chooseNode,
  type ChosenNode,
  formatStartCommand,
  readLocalClusterOptions,
} from "./node-choice.ts";
import { isLocalChild, readUpSettings, type UpSettings } from "./node-options.ts";
import {
  optionsPath,
  type OptionValues,
  readOptionsFile,
  REMEMBERED_FLAGS,
  type RememberedFlag,
  type StoredOptions,
  writeOptionsFile,
} from "./options-file.ts";
import { hasEtcdOnNetwork, TLS_FILE_FLAGS, usesTls } from "./port-options.ts";

/** The remembered options that are either on or off. */
const SWITCHES: readonly string[] = ["ui", "http-tls", "etcd-insecure"];

/** The options of one start, from all sources. */
export interface ResolvedOptions {
  readonly args: ArgumentReader;
  readonly settings: UpSettings;
  /** The message that lists the remembered options in use, or null if there are none. */
  readonly notice: string | null;
  /** The remembered options that `--no-remember` discards, as on a command line. */
  readonly discarded: readonly string[];
  /** The options to remember for the next start. */
  readonly values: OptionValues;
  /** True if `--etcd-insecure` was ignored, because it dates from before the cluster key. */
  readonly hasEndedInsecure: boolean;
}

/** A node together with the content of its options file. */
type KnownNode = ChosenNode & StoredOptions;

/**
 * Adds the remembered options to those that the user has given, and validates them together. A
 * node that has a cluster key neither uses nor saves a remembered `--etcd-insecure`.
 *
 * @throws {CommandError} If the node is ambiguous, an option is invalid, the options file is
 *   corrupt (`OPTIONS_CORRUPT`), or the node's cluster key is gone (`CLUSTER_KEY_MISSING`).
 */
export function resolveOptions(
  given: ArgumentReader,
  logging: LogSettings,
  context: CommandContext,
): ResolvedOptions {
  const resolved = addRememberedOptions(given, logging, context);
  const { args, settings } = resolved;
  if (settings.keyPath === null) return resolved;
  const [{ id, key, dataDir: directory }] = settings.nodes;
  // A systemd unit repeats its options at every start. If it lacks --key-file, it was generated
  // before the cluster had a key, so its --etcd-insecure counts as remembered.
  const isUnitWithoutKey =
    belongsToUnit({ cluster: key.cluster, id, directory }, context.machine) &&
    given.text("key-file") === null &&
    !given.isEnabled("print-systemd-unit");
  const isDeliberate = given.isEnabled("etcd-insecure") && !isUnitWithoutKey;
  const hasEndedInsecure = args.isEnabled("etcd-insecure") && !isDeliberate;
  const secured = hasEndedInsecure
    ? addRememberedOptions(given.with("etcd-insecure", OFF, "--etcd-insecure"), logging, context)
    : resolved;
  const entries = Object.entries(secured.values).filter(([name]) => name !== "etcd-insecure");
  return { ...secured, values: Object.fromEntries(entries), hasEndedInsecure };
}

function addRememberedOptions(
  given: ArgumentReader,
  logging: LogSettings,
  context: CommandContext,
): ResolvedOptions {
  const turnedOff = REMEMBERED_FLAGS.filter(
    (name) => name !== "cluster" && given.text(name) === OFF,
  );
  let args = given.without(turnedOff);
  const node = findKnownNode(args, context);
  const remembers = !given.isEnabled("no-remember");
  const retained = node === null ? {} : retainedOptions(node, given);
  const used: string[] = [];
  if (node !== null) {
    const values = { ...(remembers && retained), ...locationOf(node, args, context) };
    for (const name of [...REMEMBERED_FLAGS, "data-dir"] as const) {
      const text = values[name];
      if (text === undefined || isSuspended(name, args, logging, node, context)) continue;
      args = args.with(name, text, `--${name} in ${optionsPath(node.directory)}`);
      used.push(formatOption(name, text, context));
    }
  }
  const notice = used.length === 0 ? null : formatNotice(used);
  const isKeyOff = turnedOff.includes("key-file");
  const settings = withNotice(notice, () =>
    readUpSettings(args, logging, context, node?.cluster, isKeyOff),
  );
  const typed = given.without(REMEMBERED_FLAGS.filter((name) => !given.isOnCommandLine(name)));
  const values = remembers
    ? {
        ...(node && retainedOptions(node, typed)),
        ...readValues(typed.without(turnedOff), context),
      }
    : {};
  const discarded = Object.entries(remembers ? {} : retained).flatMap(([name, text]) =>
    text === undefined || name === "cluster" ? [] : formatOption(name, text, context),
  );
  return { args, settings, notice, discarded, values, hasEndedInsecure: false };
}

/**
 * Returns the options that name an existing node's data, if the user has omitted them and they are
 * not the defaults. They apply even with `--no-remember`, or else an empty node would start.
 */
function locationOf(
  { cluster, id, directory }: KnownNode,
  args: ArgumentReader,
  { machine }: CommandContext,
): { readonly cluster?: string; readonly "data-dir"?: string } {
  // A key file names the cluster too.
  const hasKey = readLocalIdentity(id === null ? join(directory, "1") : directory)?.requiresKey;
  const isImplied = hasKey === true || cluster === (id === null ? LOCAL_CLUSTER : DEFAULT_CLUSTER);
  const isCustom = !isUserDataDirectory(machine, directory, cluster, id);
  return {
    ...(args.text("cluster") === null && !isImplied && { cluster }),
    ...(args.text("data-dir") === null && isCustom && { "data-dir": directory }),
  };
}

function formatOption(name: string, text: string, { machine }: CommandContext): string {
  return SWITCHES.includes(name) ? `--${name}` : `--${name} ${shellQuote(text, machine.platform)}`;
}

/**
 * Saves the options of a node that has just started, and therefore holds the lock of its directory.
 * Only warns if that fails, because a member must also start on a full disk.
 */
export function saveOptions(
  { settings, values }: ResolvedOptions,
  log: Logger,
  { machine }: CommandContext,
): void {
  const { nodes, isChild } = settings;
  const [{ id, key, dataDir }] = nodes;
  const { cluster } = key;
  // The nodes of `--local` share one file, which node 1 writes.
  if ((isChild && id !== 1) || belongsToUnit({ cluster, id, directory: dataDir }, machine)) return;
  const stored = { cluster, id: isChild ? null : id, options: values };
  try {
    writeOptionsFile(isChild ? join(dataDir, "..") : dataDir, stored);
  } catch (error) {
    if (!(error instanceof DiskFailure)) throw error;
    const message = `cannot remember the options of this start: ${messageOf(error)}\nThe node keeps running. Give the same options again when you restart it.`;
    log({ event: "node.options_not_saved", message });
  }
}

/** Returns the node to start if it has remembered options that apply, or else null. */
function findKnownNode(args: ArgumentReader, context: CommandContext): KnownNode | null {
  const { machine } = context;
  const id = args.isSpecified("local") ? null : parseNodeId(args.text("id") ?? "");
  const cluster = args.text("cluster");
  // `readUpSettings` reports these mistakes together with all others.
  if (id?.ok === false || (cluster !== null && !parseClusterName(cluster).ok)) return null;
  const node = chooseNode(id?.value ?? null, args, context);
  // An installed unit lists all options of its node, so that deleting one there takes effect.
  if (node === null || belongsToUnit(node, machine)) return null;
  const isInstalled =
    node.id !== null && isDirectory(serviceDataDirectory(machine, node.cluster, node.id));
  if (isInstalled && args.isEnabled("print-systemd-unit")) return null;
  const stored = readOptionsFile(node.directory) ?? readLocalClusterOptions(node);
  if (typeof stored === "string") throw corruptFileError(node, stored, context);
  // A wiped directory may have belonged to another node.
  return stored?.cluster === node.cluster && stored.id === node.id ? { ...node, ...stored } : null;
}

/** Returns the remembered options that the user has not replaced, and that have not expired. */
function retainedOptions({ options, directory }: KnownNode, given: ArgumentReader): OptionValues {
  // The initial voters expire with the bootstrap or a wipe. A wiped node that remembered `--size 1`
  // would create a second cluster instead of rejoining the first.
  const retainsVoters =
    readLocalIdentity(directory)?.bootstrapRecord === null &&
    !given.isSpecified("size") &&
    !given.isSpecified("voters");
  const fileValues = TLS_FILE_FLAGS.flatMap((name) => given.text(name) ?? []);
  const names = REMEMBERED_FLAGS.filter((name) => {
    if (name === "size" || name === "voters") return retainsVoters;
    // Setting any of --tls-cert, --tls-key and --tls-ca to "off" forgets all three.
    if (name.startsWith("tls-") && fileValues.includes(OFF)) return false;
    // Forget --etcd-insecure if the user changes the etcd address or supplies certificates, because
    // the user allowed unauthenticated access only for the earlier setup.
    const hasMoved = (given.text("etcd") ?? options.etcd) !== options.etcd;
    if (name === "etcd-insecure" && (hasMoved || fileValues.some((text) => text !== OFF)))
      return false;
    return given.text(name) === null;
  });
  return Object.fromEntries(names.map((name) => [name, options[name]]));
}

/** Reports whether a remembered option does not apply to this start, but must be kept for later. */
function isSuspended(
  name: RememberedFlag | "data-dir",
  args: ArgumentReader,
  { level }: LogSettings,
  { id, directory }: KnownNode,
  { machine }: CommandContext,
): boolean {
  // Keep the options of a port, so that closing and opening it does not remove its protection.
  if (name === "http-token-file" || name === "http-tls") return !args.isSpecified("http");
  if (name === "etcd-advertise" || name === "etcd-insecure") return !hasEtcdOnNetwork(args);
  if (name.startsWith("tls-")) return !usesTls(args);
  if (name === "ui-port" || name === "proxy-origin") return !args.isEnabled("ui");
  const hidesPageAddress =
    level === "warn" || level === "error" || args.isEnabled("print-systemd-unit");
  if (name === "ui" && hidesPageAddress) return true;
  if (id !== null || isLocalChild(machine) || !["http", "ui"].includes(name)) return false;
  // While some nodes of `--local` run, the command that started them still holds these ports.
  return listDirectories(directory).some((node) => readLockState(join(directory, node)) !== null);
}

/** Returns the options to remember, in a form that does not depend on the working directory. */
function readValues(args: ArgumentReader, { machine }: CommandContext): OptionValues {
  const entries = REMEMBERED_FLAGS.flatMap((name): [string, string][] => {
    const text = args.text(name);
    if (text === null || (SWITCHES.includes(name) && !args.isEnabled(name))) return [];
    return [[name, /-file$|^tls-/.test(name) ? absolutePath(machine, text) : text]];
  });
  return Object.fromEntries(entries);
}

function formatNotice(used: readonly string[]): string {
  const example = used.findLast((option) => !/^--(cluster|data-dir) /.test(option))?.split(" ")[0];
  const remedy =
    example === undefined
      ? "To start a node of another cluster, add --cluster NAME."
      : `To change an option, give it again. To remove one, give it the value ${OFF}, as in ${example} ${OFF}.`;
  return `using the remembered options ${used.join(" ")}\n${remedy}`;
}

/** Runs `read`, and adds `notice` to its error, which may be about an option that was not typed. */
function withNotice(notice: string | null, read: () => UpSettings): UpSettings {
  try {
    return read();
  } catch (error) {
    if (notice === null || !(error instanceof CommandError)) throw error;
    const { message, exitCode, details } = error;
    throw new CommandError(`${message}\nThis command is ${notice}`, exitCode, details);
  }
}

function corruptFileError(node: ChosenNode, reason: string, context: CommandContext): CommandError {
  const { platform } = context.machine;
  const path = optionsPath(node.directory);
  const paths = [path, `${path}.corrupt`].map((name) => shellQuote(name, platform));
  const message = advice(
    `cannot read the remembered options in ${path}: ${reason} (OPTIONS_CORRUPT)\n` +
      "Nothing was changed, and the log is not affected. Correct the file, or set it aside and start the node once with all its options, such as --key-file, --peers and --http:",
    `${platform === "win32" ? "move" : "mv"} ${paths.join(" ")}`,
    node.id === null ? formatCommandLine(context) : formatStartCommand(node, context),
  );
  return new CommandError(message, EXIT.corrupt);
}
