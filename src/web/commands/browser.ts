/**
 * Opens the page in the user's browser, or says how to reach it from another machine.
 *
 * Every user of a machine can read the arguments of every process. The browser therefore gets the
 * path of a private file that redirects to the page, and never the address with its token.
 */

import { spawn } from "node:child_process";
import { tmpdir } from "node:os";
import { splitUserHost } from "../../base/hosts.ts";
import { messageOf } from "../../base/text.ts";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import type { HostEnvironment } from "../../client/lookup/paths.ts";
import { isReadable, writeTemporaryFile } from "../../base/os/file-system.ts";

const DEFAULT_SSH_PORT = "22";
/** The browsers that Ubuntu installs as snaps. A snap has a private /tmp. */
const SNAP_BROWSERS = ["/snap/bin/firefox", "/snap/bin/chromium", "/snap/bin/brave"];

/**
 * Returns instructions for forwarding `port` to the user's own machine, or null if this process
 * does not run in an SSH session.
 *
 * @param userHost - The user and this machine, such as "ana@lab-07".
 */
export function formatForwardingAdvice(
  port: number,
  { environment }: Pick<HostEnvironment, "environment">,
  userHost: string,
): string | null {
  const connection = environment["SSH_CONNECTION"] ?? "";
  if (connection === "" && (environment["SSH_TTY"] ?? "") === "") return null;
  const { user, host } = splitUserHost(userHost);
  // Prefer the address to which the user has connected, because the host name may not resolve.
  const [, , serverHost = host, serverPort = DEFAULT_SSH_PORT] = connection.split(" ");
  const portFlag = serverPort === DEFAULT_SSH_PORT ? "" : ` -p ${shellQuote(serverPort)}`;
  const destination = shellQuote(user === "" ? serverHost : `${user}@${serverHost}`);
  const instruction = advice(
    "You are connected over SSH. Run this on your own machine, and then open the address there:",
    `ssh -N -L ${port}:127.0.0.1:${port}${portFlag} ${destination}`,
  );
  return `${instruction}\nIf that port is in use on your machine, change the first ${port} in the command, and the port in the address.`;
}

/** Says how to reach the page at `url` through a reverse proxy. Returns null if there is none. */
export function formatProxyAdvice(url: string, proxyOrigin: string | null): string | null {
  if (proxyOrigin === null) return null;
  return `To use the proxy, replace ${new URL(url).origin} in the address with ${proxyOrigin} and the proxy's path prefix.`;
}

/**
 * Opens `url` in the default browser.
 *
 * @param finished - A promise after which the redirect file is deleted.
 * @param onFailure - Called with the reason if no browser could be opened.
 * @returns A promise that resolves when the file has been deleted.
 */
export async function openBrowser(
  url: string,
  machine: HostEnvironment,
  finished: Promise<unknown>,
  onFailure: (reason: string) => void,
): Promise<void> {
  const program = chooseOpener(machine);
  if (program === null) return onFailure("this session has no graphical display");
  let file = null;
  try {
    // A snap can read only the home directory, and no hidden directory in it.
    const hasSnap = SNAP_BROWSERS.some((path) => isReadable(path));
    const parent = hasSnap ? machine.homeDirectory() : tmpdir();
    file = writeTemporaryFile(parent, "raft-ui-", "open.html", formatRedirectPage(url));
    // The browser gets its own process group, so that Ctrl-C does not close it.
    spawn(program, [file.path], { stdio: "ignore", detached: true, env: machine.environment })
      .on("error", () => onFailure(`${program} could not be started`))
      .on("exit", (code) => {
        // Windows Explorer exits with code 1 even if it succeeds.
        if (code !== 0 && machine.platform !== "win32") onFailure(`${program} failed`);
      })
      .unref();
    await finished;
  } catch (error) {
    onFailure(messageOf(error));
  } finally {
    file?.remove();
  }
}

/** Returns the program that opens an HTML file, or null if there is no display. */
function chooseOpener({ environment, platform }: HostEnvironment): string | null {
  const isUnixDesktop = platform !== "darwin" && platform !== "win32";
  if (isUnixDesktop && !environment["DISPLAY"] && !environment["WAYLAND_DISPLAY"]) return null;
  if (isUnixDesktop) return "xdg-open";
  return platform === "darwin" ? "open" : "explorer.exe";
}

/** Returns a page that redirects to `url`, which must contain no character that HTML escapes. */
function formatRedirectPage(url: string): string {
  return [
    "<!doctype html>",
    '<html lang="en">',
    '<meta charset="utf-8">',
    `<meta http-equiv="refresh" content="0; url=${url}">`,
    "<title>raft</title>",
    `<p><a href="${url}">Continue to the raft page</a></p>`,
    "",
  ].join("\n");
}
