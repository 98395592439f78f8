/**
 * The `raft` command of the npm package. This launcher runs the executable as a child with the same
 * terminal, forwards signals to it, and ends in the same way as it does.
 *
 * It does not replace itself with `process.execve`, because that function is experimental, Windows
 * lacks it, and it leaves SIGPIPE and SIGXFSZ ignored in the new program.
 */

import { spawn } from "node:child_process";
import { constants } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { StartError } from "../node/start-error.ts";
import { realPath } from "../base/os/file-system.ts";
import { FORWARDED_SIGNALS, LAUNCHER_VARIABLE } from "../base/os/launcher-signals.ts";
import { executableNameOf, hostTarget, NPX_COMMAND } from "../base/os/npm.ts";
import { findExecutable, spawnError } from "./executable.ts";
import { printableLines } from "../base/text.ts";

/** The exit code if the executable cannot run. Shells use it for a missing command. */
const EXIT_NOT_FOUND = 127;
/** The interval at which the launcher checks whether npx has been terminated. */
const PARENT_CHECK_INTERVAL_MS = 200;

/** The executable of an installation from Git, which has no other package. */
const OWN_EXECUTABLE = fileURLToPath(new URL(executableNameOf(hostTarget()), import.meta.url));

function launch(executable: string): void {
  // The handlers come first, so that no signal can end the launcher while the child starts.
  const signals = process.platform === "win32" ? (["SIGINT"] as const) : FORWARDED_SIGNALS;
  for (const signal of signals) process.on(signal, () => forward(signal));
  const child = spawn(executable, process.argv.slice(2), {
    argv0: chooseCommandName(executable),
    stdio: "inherit",
    env: { ...process.env, [LAUNCHER_VARIABLE]: String(process.pid) },
  });
  const forward = (signal: NodeJS.Signals): void => {
    // On Windows, the console passes Ctrl-C to the child, and `kill` would end it abruptly.
    if (process.platform !== "win32") child.kill(signal);
  };
  whenNpxIsTerminated(() => child.killed || forward("SIGTERM"));
  child.on("error", (error) => fail(spawnError(executable, error)));
  child.on("exit", (code, signal) => {
    process.exitCode = code ?? 128 + constants.signals[signal!];
    if (signal === null) return;
    process.removeAllListeners(signal);
    process.kill(process.pid, signal);
  });
}

/** Returns the name with which suggested commands begin. It must also work in another terminal. */
function chooseCommandName(executable: string): string {
  const { PATH = "", npm_config_user_agent: agent = "", npm_config_package: chosen } = process.env;
  // Package managers add these directories only for the duration of one command.
  const directories = PATH.split(delimiter).filter((path) => !/node_modules.\.bin$/.test(path));
  const commands = directories.flatMap((path) => realPath(join(path, "raft")) ?? []);
  if (commands[0] === realPath(process.argv[1]!)) return "raft";
  // After `npx --package FILE` or an installation from Git, npx would not find that package.
  const hasServer = !chosen && executable !== OWN_EXECUTABLE;
  return agent.startsWith("npm/") && hasServer ? NPX_COMMAND : executable;
}

/**
 * Calls `handler` once the shell through which npx has started this command is gone. npx forwards
 * SIGTERM only to that shell, and Debian's shell then exits without passing the signal on.
 */
function whenNpxIsTerminated(handler: () => void): void {
  const { npm_lifecycle_event: event, npm_lifecycle_script: script = "" } = process.env;
  if (event !== "npx" || !/^["']?raft["']?$/.test(script)) return;
  const parent = process.ppid;
  setInterval(() => process.ppid === parent || handler(), PARENT_CHECK_INTERVAL_MS).unref();
}

function fail({ message }: StartError): void {
  process.stderr.write(`error: ${printableLines(message)}\n`);
  process.exitCode = EXIT_NOT_FOUND;
}

try {
  launch(realPath(OWN_EXECUTABLE) === null ? findExecutable() : OWN_EXECUTABLE);
} catch (error) {
  if (!(error instanceof StartError)) throw error;
  fail(error);
}
