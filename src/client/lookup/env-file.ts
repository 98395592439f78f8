/** Finds and reads `raft.env`, which holds defaults for the environment variables. */

import { dirname } from "node:path";
import { messageOf, printable, quoted } from "../../base/text.ts";
import {
  type ConfigFile,
  isExposed,
  readConfigFile,
  UntrustedFileError,
} from "../../base/os/config-file.ts";
import { isDirectory } from "../../base/os/file-system.ts";
import { OFFLOAD_VARIABLE } from "../../base/os/host.ts";
import { decodeTextFile } from "../../base/os/text-file.ts";
import { LookupError } from "./lookup-error.ts";
import {
  type HostEnvironment,
  platformPath,
  searchPaths,
  checkDirectoryVariables,
} from "./paths.ts";
import {
  ENV_FILE_VARIABLE,
  LOOPBACK_VARIABLE,
  MULTICAST_PORT_VARIABLE,
  OFF,
  OPTIONS_WITH_VARIABLES,
  readVariable,
  variableOf,
  isPathVariable,
} from "./variables.ts";

/** The name under which the file is searched for, in the same places as the key file. */
export const ENV_FILE_NAME = "raft.env";

const MAX_ENV_FILE_BYTES = 65_536;
/** The permissions with which every user may read or execute a file. */
const WORLD_READ_MODE = 0o005;

const KNOWN_VARIABLES = new Set([
  ...OPTIONS_WITH_VARIABLES.map(variableOf),
  ...[LOOPBACK_VARIABLE, MULTICAST_PORT_VARIABLE, OFFLOAD_VARIABLE],
]);
/** Matches NAME=value. The value is in double quotes, in single quotes, or starts with neither. */
const ASSIGNMENT = /^(\w+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s"'].*)?)$/;
/** Matches an assignment with a trailing comment. A `#` or `;` inside quotes starts none. */
const TRAILING_COMMENT = /^\w+\s*=(?:\s*"[^"]*"|\s*'[^']*'|(?!\s*["']).*)\s[#;]/;
/** Matches the characters with which a shell inserts a variable or the output of a command. */
const EXPANSION = /[$`]/;

/**
 * Returns the machine with the variables of the first `raft.env` added to its environment. The
 * environment takes precedence, unless its variable is empty.
 *
 * @throws {LookupError} If the file is unreadable or invalid, or if another user may have written
 *   it. Also if a variable for the default directories is invalid.
 */
export function withEnvFile(machine: HostEnvironment): HostEnvironment {
  const { environment } = machine;
  checkDirectoryVariables(machine);
  const setting = readVariable(environment, ENV_FILE_VARIABLE);
  if (setting.toLowerCase() === OFF) return machine;
  if (setting !== "")
    throw new LookupError(
      `invalid value ${quoted(setting)} in ${ENV_FILE_VARIABLE}: the only valid value is ${OFF}, which ignores ${ENV_FILE_NAME}`,
    );
  for (const path of searchPaths(machine, ENV_FILE_NAME)) {
    const text = readEnvFile(path, machine);
    if (text === null) continue;
    const defaults = [...parseEnvFile(text, path, machine)].filter(
      ([name, value]) => value !== "" && readVariable(environment, name) === "",
    );
    return {
      ...machine,
      environment: { ...environment, ...Object.fromEntries(defaults) },
      envFile: { path, names: defaults.map(([name]) => name) },
    };
  }
  return machine;
}

/** Returns the text of the file, or null if there is no such file. */
function readEnvFile(path: string, { platform }: HostEnvironment): string | null {
  if (!isDirectory(dirname(path))) return null;
  let file: ConfigFile | null;
  try {
    file = readConfigFile(path, { maxBytes: MAX_ENV_FILE_BYTES, isSpecified: false });
  } catch (error) {
    if (error instanceof UntrustedFileError)
      throw new LookupError(`refusing to use ${error.message}`, { type: "untrusted env file" });
    throw new LookupError(`cannot read the default options: ${messageOf(error)}`);
  }
  if (file === null) return null;
  if (platform !== "win32" && isExposed(file.stat.mode & ~WORLD_READ_MODE, file.fileSystemType))
    throw new LookupError(`refusing to use ${path}: every user of this machine can change it`, {
      type: "writable env file",
      path,
    });
  return decodeTextFile(file.bytes);
}

/**
 * Parses the lines as systemd parses /etc/default/raft, except that a backslash is an ordinary
 * character, as Windows paths need, and that a line may start with `export`. `util.parseEnv` would
 * skip a malformed line silently.
 *
 * A line that a shell would expand or cut short is an error, because a node that takes such a path
 * literally starts with an empty data directory. So is a value with a control character, because
 * many messages print a value.
 */
function parseEnvFile(text: string, path: string, machine: HostEnvironment): Map<string, string> {
  const variables = new Map<string, string>();
  for (const [index, line] of text.split("\n").entries()) {
    if (/^\s*([#;]|$)/.test(line)) continue;
    const invalid = (reason: string): LookupError =>
      new LookupError(`invalid line ${index + 1} in ${path}: ${reason}`);
    if (/[\0\uFFFD]/.test(line))
      throw invalid(`it is not valid text: ${quoted(line.trim())}\nSave the file as UTF-8.`);
    const assignment = line.trim().replace(/^export\s+/, "");
    if (TRAILING_COMMENT.test(assignment))
      throw invalid(
        `a comment needs a line of its own, but found ${quoted(line.trim())}\nNothing is expanded or removed in this file. Move the comment, or put the value in quotes if that text is part of it.`,
      );
    const [, name, doubleQuoted, singleQuoted, plain] = ASSIGNMENT.exec(assignment) ?? [];
    if (name === undefined)
      throw invalid(
        `expected RAFT_NAME=value, or a comment that starts with #, but found ${quoted(line.trim())}`,
      );
    if (!KNOWN_VARIABLES.has(name))
      throw invalid(`unknown variable ${name}\n'raft help up' lists the variables.`);
    const value = doubleQuoted ?? singleQuoted ?? plain ?? "";
    if (printable(value) !== value)
      throw invalid(`the value of ${name} contains a control character: ${quoted(value)}`);
    const expansion = singleQuoted === undefined ? EXPANSION.exec(value) : null;
    if (expansion !== null)
      throw invalid(
        `the value of ${name} contains ${expansion[0]}, but nothing is expanded in this file\nWrite the value in full, or put it in single quotes if that character is part of it.`,
      );
    const isPath = isPathVariable(name) && value !== "" && value !== OFF;
    if (isPath && !platformPath(machine).isAbsolute(value))
      throw invalid(`${name} needs an absolute path, without ~ or variables`);
    // An empty value counts as unset, so a later line may fill it in.
    const earlier = variables.get(name) || value;
    if (earlier !== value)
      throw invalid(
        `${name} is set to ${quoted(value)}, but an earlier line sets it to ${quoted(earlier)}\nDelete one of the two lines.`,
      );
    variables.set(name, value);
  }
  return variables;
}
