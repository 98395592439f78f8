/** Serves the page until the user presses Ctrl-C, for `raft ui` and the option `--ui`. */

import { once } from "node:events";
import { labeled } from "../../diagnostics/format.ts";
import { userAtHost } from "../../base/os/host.ts";
import type { StaticContent } from "../portable/api.ts";
import { openPageServer, type PageAddress, type PageServer } from "../server.ts";
import type { CommandContext } from "../../cli/command.ts";
import type { ExitCode } from "../../cli/exit-codes.ts";
import { formatForwardingAdvice, formatProxyAdvice, openBrowser } from "./browser.ts";
import { openLessonFolder } from "./lesson-folder.ts";
import { protectOutput } from "../../cli/output/secret-output.ts";

/** The user's choices about how to serve the page. */
export interface PageOptions extends PageAddress {
  /** False if the user does not want a browser to open. */
  readonly opensBrowser: boolean;
  /** True to print the address as a JSON object. */
  readonly asJson?: boolean;
}

/**
 * Serves a page that needs no cluster, prints its address and opens the browser. Resolves after
 * Ctrl-C, so the calling command must set `handlesShutdown`.
 *
 * @param subject - What the page shows, such as "the playground".
 * @throws {ListenError} If the server cannot listen on the port.
 */
export async function serveStaticPage(
  content: StaticContent,
  subject: string,
  options: PageOptions,
  context: CommandContext,
): Promise<ExitCode> {
  // A whole class can share the server behind a proxy. Its origin is fixed, so each browser
  // remembers the lessons of its own user.
  const storesLessons = "run" in content && options.proxyOrigin === null;
  const lessons = storesLessons ? openLessonFolder(context) : null;
  const server = openPageServer(options, { embedded: content, lessons }, context.clock);
  const interrupted = context.signal.aborted ? Promise.resolve() : once(context.signal, "abort");
  await presentPage(server, subject, options, context, interrupted);
  await server.close();
  return 0;
}

/**
 * Prints the address of a server and opens the browser. Then settles like `finished`.
 *
 * @param subject - What the page shows, such as "the playground".
 */
export async function presentPage(
  server: PageServer,
  subject: string,
  { opensBrowser, proxyOrigin, asJson = false }: PageOptions,
  { terminal, machine }: CommandContext,
  finished: Promise<unknown>,
): Promise<void> {
  const { url, port } = server;
  const ended = finished.catch(() => undefined);
  const forwarding =
    formatProxyAdvice(url, proxyOrigin) ?? formatForwardingAdvice(port, machine, userAtHost());
  const warning = protectOutput("stdout");
  if (warning !== null) terminal.printMessage(labeled("warning", warning));
  if (!asJson) terminal.printMessage(`Serving ${subject} at this address until you press Ctrl-C:`);
  await terminal.writeOutput(`${asJson ? JSON.stringify({ url, port }) : url}\n`);
  if (forwarding !== null && !asJson) terminal.printMessage(forwarding);
  const reportFailure = (reason: string): void =>
    terminal.printMessage(`No browser was opened, because ${reason}. Open the address yourself.`);
  if (opensBrowser && forwarding === null)
    await openBrowser(url, machine, Promise.race([server.visited, ended]), reportFailure);
  await finished;
}
