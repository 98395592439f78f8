/**
 * Reads the options of `raft up` from the environment. Other commands read only the variables in
 * `FLAG_VARIABLES`, because options such as `--port` and `--id` mean something else to them.
 */

import type { HostEnvironment } from "../../lookup/paths.ts";
import { readVariable } from "../../lookup/variables.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { FLAG_VARIABLES, type FLAGS, OFF, variableOf } from "../args/options.ts";
import { isLocalChild, SINGLE_NODE_FLAGS, UP_FLAGS } from "./node-options.ts";
import { TLS_FILE_FLAGS, usesTls } from "./port-options.ts";

type FlagName = keyof typeof FLAGS;

/**
 * Returns the environment in which `raft up` and its child processes run. It implies
 * `--no-remember` if this is the main process of a container or of a systemd service, because the
 * operator expects that deleting an option from their definition takes effect.
 *
 * @param pid - The ID of this process.
 */
export function withManagerDefaults(machine: HostEnvironment, pid: number): HostEnvironment {
  const { environment } = machine;
  const variable = variableOf("no-remember");
  const isManaged = pid === 1 || environment["SYSTEMD_EXEC_PID"] === String(pid);
  if (!isManaged || (environment[variable] ?? "") !== "") return machine;
  return { ...machine, environment: { ...environment, [variable]: "on" } };
}

/**
 * Adds the options of `raft up` that are set by environment variables, such as RAFT_HTTP for
 * --http. A variable is ignored if it is empty, or if the command line has the same option or a
 * conflicting one.
 */
export function withVariables(args: ArgumentReader, machine: HostEnvironment): ArgumentReader {
  const excluded: FlagName[] = [];
  if (args.isSpecified("local")) excluded.push(...SINGLE_NODE_FLAGS);
  // A node of `--local` gets its `--id` from its parent process, and not from the user.
  if (args.isSpecified("id") && !isLocalChild(machine)) excluded.push("local");
  if (args.isSpecified("size") || args.isSpecified("voters")) excluded.push("size", "voters");
  if (args.isSpecified("log-level")) excluded.push("verbose");
  if (args.isSpecified("print-systemd-unit")) excluded.push("detach", "ui");
  if (excluded.includes("ui") || args.text("ui") === OFF) excluded.push("ui-port", "proxy-origin");
  if (args.text("http") === OFF) excluded.push("http-token-file", "http-tls");
  if (args.text("etcd") === OFF) excluded.push("etcd-advertise", "etcd-insecure");
  let result = args;
  for (const name of Object.keys(UP_FLAGS) as FlagName[]) {
    const variable = variableOf(name);
    const text = readVariable(machine.environment, variable);
    const isAlreadyVisible = args.isSpecified(name) || FLAG_VARIABLES[name] === variable;
    if (text !== "" && !isAlreadyVisible && !excluded.includes(name))
      result = result.with(name, text, `the environment variable ${variable}`);
  }
  // If the user has turned a port off and no TLS port remains, ignore certificate files from
  // environment variables instead of rejecting them as unused.
  const closesPort = args.text("etcd") === OFF || args.text("http") === OFF;
  if (closesPort && !usesTls(result))
    result = result.without(TLS_FILE_FLAGS.filter((name) => !args.isSpecified(name)));
  // Validate the switches now, because some of them are used only after the other options.
  for (const [name, { type }] of Object.entries(UP_FLAGS))
    if (type === "boolean") result.isEnabled(name as FlagName);
  return result;
}
