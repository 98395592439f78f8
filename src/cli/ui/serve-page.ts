/** Serves the page until the user presses Ctrl-C, for `raft ui` and `raft simulate --ui`. */

import { once } from "node:events";
import { labeled } from "../../diagnostics/format.ts";
import { userAtHost } from "../../os/host.ts";
import type { Recording } from "../../trace/events.ts";
import { openPageServer, type PageContent, type PageServer } from "../../ui/server.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, type ExitCode } from "../exit-codes.ts";
import { formatForwardingAdvice, openBrowser } from "./browser.ts";
import { protectOutput } from "./secret-output.ts";

/** The cause of each common failure to listen, and what to do about it. */
const LISTEN_ERRORS: Readonly<Record<string, string>> = {
  EADDRINUSE: "the port is already in use (EADDRINUSE)\nOmit --port to use a free port.",
  EACCES:
    "permission denied (EACCES)\nPorts below 1024 usually require root. Omit --port to use a free port.",
};

/** The user's choices about how to serve the page. */
export interface PageOptions {
  /**
   * The TCP port, or null or 0 for a free one. There is no default port, because a browser trusts
   * whatever has used a port before (see the threat model in ui/README.md).
   */
  readonly port: number | null;
  /** False if the user does not want a browser to open. */
  readonly opensBrowser: boolean;
  /** True to print the address as a JSON object. */
  readonly asJson?: boolean;
}

/**
 * Serves the replay of a simulation, prints its address and opens the browser. Resolves after
 * Ctrl-C, so the calling command must set `handlesShutdown`.
 *
 * @throws {CommandError} If the server cannot listen on the port (exit code 8).
 */
export async function serveRecording(
  recording: Recording,
  options: PageOptions,
  context: CommandContext,
): Promise<ExitCode> {
  const server = listen(options.port, { recording }, context);
  const interrupted = context.signal.aborted ? Promise.resolve() : once(context.signal, "abort");
  await presentPage(server, "the replay", options, context, interrupted);
  return 0;
}

/**
 * Starts the server of the page.
 *
 * @param port - See {@link PageOptions.port}.
 * @throws {CommandError} If the server cannot listen on the port (exit code 8).
 */
export function listen(
  port: number | null,
  content: PageContent,
  context: CommandContext,
): PageServer {
  try {
    return openPageServer(port ?? 0, content, context.clock);
  } catch (error) {
    if (!(error instanceof Error && "code" in error)) throw error;
    const code = String(error.code);
    const reason = LISTEN_ERRORS[code] ?? code;
    throw new CommandError(`cannot serve the page on port ${port ?? 0}: ${reason}`, 8);
  }
}

/**
 * Prints the address of a server and opens the browser. Closes the server when `finished` settles,
 * and then settles in the same way.
 *
 * @param subject - What the page shows, such as "the replay".
 */
export async function presentPage(
  server: PageServer,
  subject: string,
  { opensBrowser, asJson = false }: PageOptions,
  { terminal, machine }: CommandContext,
  finished: Promise<unknown>,
): Promise<void> {
  const { url, port } = server;
  const ended = finished.catch(() => undefined);
  const forwarding = formatForwardingAdvice(port, machine, userAtHost());
  const warning = protectOutput("stdout");
  if (warning !== null) terminal.printMessage(labeled("warning", warning));
  if (!asJson) terminal.printMessage(`Serving ${subject} at this address until you press Ctrl-C:`);
  await terminal.writeOutput(`${asJson ? JSON.stringify({ url, port }) : url}\n`);
  if (forwarding !== null && !asJson) terminal.printMessage(forwarding);
  const reportFailure = (reason: string): void =>
    terminal.printMessage(`No browser was opened, because ${reason}. Open the address yourself.`);
  if (opensBrowser && forwarding === null)
    await openBrowser(url, machine, Promise.race([server.visited, ended]), reportFailure);
  await ended;
  await server.close();
  await finished;
}
