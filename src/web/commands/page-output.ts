/** The options `--html` and `--ui`, with which `raft simulate` and `raft test` show a run. */

import { PAGE_SIGNATURE, type StaticContent } from "../portable/api.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { customFlag, valueFlag, booleanFlag } from "../../cli/args/options.ts";
import { parseOrigin } from "../../cli/args/values.ts";
import type { CommandContext } from "../../cli/command.ts";
import { UsageError } from "../../cli/exit-codes.ts";
import { checkOutputFile, hasOtherContents, writeOutputFile } from "../../cli/host/user-file.ts";
import type { PageOptions } from "./serve-page.ts";

/** Where the user wants the page. */
export interface PageOutput {
  /** What the page shows, such as "the playground". */
  readonly subject: string;
  /** The file for the page, or null without `--html`. */
  readonly htmlPath: string | null;
  /** How to serve the page, or null without `--ui`. */
  readonly server: PageOptions | null;
  /** True with `--json`, which permits no messages. */
  readonly isQuiet: boolean;
}

/** Returns the options for a page that shows `subject`, such as "the playground". */
export function pageFlags(subject: string) {
  return {
    html: valueFlag("FILE", `Write ${subject} to one HTML file that works offline`, "none"),
    ui: booleanFlag(`Serve ${subject} and open it in a browser, until Ctrl-C`),
    port: valueFlag(
      "PORT",
      `With --ui, the TCP port on which to serve ${subject}`,
      "a free port, which changes with every start",
    ),
    "proxy-origin": customFlag(
      "proxy-origin",
      "With --ui, the origin of a reverse proxy that may serve the page, such as https://lab.example",
    ),
    "no-open": booleanFlag("With --ui, print the address but do not open a browser"),
  };
}

/** The names of the options that {@link readPageOutput} reads. */
type PageOption = keyof ReturnType<typeof pageFlags> | "json";

/**
 * Reads the options of `pageFlags`. Call it after reading all other options.
 *
 * @throws {UsageError} If any option is invalid, or if the HTML file cannot be written.
 */
export function readPageOutput(args: ArgumentReader<PageOption>, subject: string): PageOutput {
  const htmlPath = args.text("html");
  const server = readServerOptions(args, subject);
  if (htmlPath === "") args.problems.push("option --html requires a file, but its value is empty");
  args.throwIfInvalid();
  if (htmlPath !== null) checkHtmlPath(htmlPath);
  return { subject, htmlPath, server, isQuiet: args.isEnabled("json") };
}

/**
 * Writes the page, serves it until Ctrl-C, or both. The calling command must set `handlesShutdown`.
 *
 * @throws {ListenError} If the server cannot listen on the port.
 */
export async function showPage(
  content: StaticContent,
  { subject, htmlPath, server, isQuiet }: PageOutput,
  context: CommandContext,
): Promise<void> {
  if (htmlPath !== null) {
    const { renderPage } = await import("../html.ts");
    writeOutputFile("the HTML file", htmlPath, renderPage(content));
    if (!isQuiet)
      context.terminal.printMessage(`Wrote ${subject} to ${htmlPath}. Open it in a browser.`);
  }
  if (server !== null && !context.signal.aborted) {
    const { serveStaticPage } = await import("./serve-page.ts");
    await serveStaticPage(content, subject, server, context);
  }
}

/** Reads the options of `--ui`. Returns null without that option. */
function readServerOptions(args: ArgumentReader<PageOption>, subject: string): PageOptions | null {
  const port = args.readInteger("port", "a port", 0, 65_535);
  if (!args.isEnabled("ui")) {
    for (const name of ["port", "proxy-origin", "no-open"] as const)
      if (args.isSpecified(name)) args.problems.push(`option --${name} requires --ui`);
    return null;
  }
  if (args.isEnabled("json"))
    args.problems.push(
      `cannot use --ui together with --json\nTo get both the JSON and ${subject}, use --html FILE.`,
    );
  const proxyOrigin = args.read("proxy-origin", parseOrigin, null);
  return { port, proxyOrigin, opensBrowser: !args.isEnabled("no-open") };
}

/**
 * Checks that the page can be written to `path` without destroying another kind of file.
 *
 * @throws {UsageError} If it cannot.
 */
function checkHtmlPath(path: string): void {
  checkOutputFile("the HTML file", path);
  if (!hasOtherContents(path, PAGE_SIGNATURE)) return;
  throw new UsageError(
    `cannot write the HTML file: ${path} exists and is not a page that raft wrote\nChoose another name, or delete that file first.`,
    false,
  );
}
