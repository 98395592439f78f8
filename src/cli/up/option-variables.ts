/**
 * Reads the options of `raft up` from the environment. Other commands read only the variables in
 * `FLAG_VARIABLES`, because options such as `--port` and `--id` mean something else to them.
 */

import type { HostEnvironment } from "../../client/lookup/paths.ts";
import { formatVariable, readVariable, variableOf } from "../../client/lookup/variables.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { FLAG_VARIABLES } from "../args/options.ts";
import { isDemoChild, SINGLE_NODE_FLAGS } from "./node-options.ts";
import { TLS_FILE_FLAGS, usesTls } from "../service/port-options.ts";
import { UP_FLAGS, type UpOption } from "./options.ts";

/**
 * Adds the options of `raft up` that are set by environment variables, such as RAFT_HTTP for
 * --http. A variable is ignored if it is empty, if the command line has the same option or a
 * conflicting one, or if it belongs to an option that is off.
 */
export function withVariables(
  args: ArgumentReader<UpOption>,
  machine: HostEnvironment,
): ArgumentReader<UpOption> {
  const excluded: UpOption[] = [];
  const addVariables = (): ArgumentReader<UpOption> =>
    (Object.keys(UP_FLAGS) as UpOption[]).reduce((all, name) => {
      const variable = variableOf(name);
      const text = readVariable(machine.environment, variable);
      const isAlreadyVisible = args.isOnCommandLine(name) || FLAG_VARIABLES[name] === variable;
      if (text === "" || isAlreadyVisible || excluded.includes(name)) return all;
      return all.with(name, text, formatVariable(variable, machine.envFile));
    }, args);
  if (args.isSpecified("local")) excluded.push(...SINGLE_NODE_FLAGS);
  // A node of `--local` gets its `--id` from its parent process, and not from the user.
  if (args.isSpecified("id") && !isDemoChild(machine)) excluded.push("local");
  if (args.isSpecified("size") || args.isSpecified("voters")) excluded.push("size", "voters");
  if (args.isSpecified("log-level")) excluded.push("verbose");
  if (args.isSpecified("print-systemd-unit")) excluded.push("detach", "ui");
  const all = addVariables();
  if (excluded.includes("ui") || all.isOff("ui")) excluded.push("ui-port", "proxy-origin");
  if (all.isOff("http")) excluded.push("http-token-file", "http-tls", "http-kv");
  if (all.isOff("etcd")) excluded.push("etcd-advertise", "etcd-insecure");
  // If the user has turned a port off and no TLS port remains, ignore certificate files from
  // environment variables instead of rejecting them as unused.
  const closesTls = (all.isOff("etcd") || all.isOff("http")) && !usesTls(addVariables());
  if (closesTls || TLS_FILE_FLAGS.some((name) => all.isOff(name))) excluded.push(...TLS_FILE_FLAGS);
  const result = addVariables();
  // Validate the switches now, because some of them are used only after the other options.
  for (const [name, { type }] of Object.entries(UP_FLAGS))
    if (type === "boolean") result.isEnabled(name as UpOption);
  return result;
}
