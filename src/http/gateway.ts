/** The socket of the gateway, and who may ask what: programs on this machine everything, anybody
 *  how this node is, web pages nothing else. */

import { hostname } from "node:os";
import { type Address, isIpv4, isLoopback } from "../base/hosts.ts";
import { descriptorsMax, descriptorsUsed } from "../transport/machine.ts";
import { Problem } from "./problem.ts";
import { type Answering, createRoutes } from "./routes.ts";

/** A connection on which nothing comes and nothing goes is closed after this, seconds, unless it
 *  waits for entries. */
const IDLE_S = 20;
/** What anybody on the network may know. */
const OPEN_PATHS: ReadonlySet<string> = new Set(["/livez", "/readyz", "/metrics", "/status"]);

/** With more descriptors in use than these, or than half of what there may be, all connections are
 *  ended: nobody needs so many. */
const DESCRIPTORS_MAX = 16_384;
const COUNT_EVERY_MS = 50;

export interface Gateway {
  /** False: there were too many connections, and all of them were ended. */
  readonly isOpen: boolean;
  /** Ends all connections. */
  close(): Promise<void>;
}

/** Answers on `address`. Throws when that cannot be had. */
export function openGateway({ host, port }: Address, answering: Answering): Gateway {
  const routes = createRoutes(answering);
  const ownName = hostname();
  const server = Bun.serve({
    hostname: host,
    port,
    development: false,
    // Else two that serve different clusters could share a port, and each get half of what is sent.
    reusePort: false,
    idleTimeout: IDLE_S,
    // What this refuses is told no reason: routes.ts reads no more than it takes.
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    fetch(request, server) {
      // Nobody else comes to an address of loopback.
      const from = isLoopback(host) ? host : (server.requestIP(request)?.address ?? "");
      const refusal = refusalOf(request, from, ownName);
      if (refusal !== null) return refusal.response();
      return routes.fetch(request, {
        allowSilence: (isAllowed) => server.timeout(request, isAllowed ? 0 : IDLE_S),
      });
    },
  });
  let isOpen = true;
  let cancel = (): void => {};
  const close = (): Promise<void> => {
    cancel();
    isOpen = false;
    return server.stop(true);
  };
  const most = Math.min(DESCRIPTORS_MAX, descriptorsMax() / 2);
  const count = (): void => {
    if (descriptorsUsed() > most) void close();
    else cancel = answering.clock.after(COUNT_EVERY_MS, count);
  };
  // A node that can open no file any more ends.
  if (answering.node !== null) count();
  return {
    close,
    get isOpen() {
      return isOpen;
    },
  };
}

/** Why a request is refused before anything is done; null: it is not. */
export function refusalOf(
  { url, headers }: Pick<Request, "url" | "headers">,
  from: string,
  ownName: string,
): Problem | null {
  const reason = whyNotAll(headers, from, ownName);
  if (reason === null || OPEN_PATHS.has(new URL(url).pathname)) return null;
  return new Problem(403, `${reason}. For everybody there are ${[...OPEN_PATHS].join(" ")}`);
}

/** Why whoever asks may not know and change everything; null: it may. */
function whyNotAll(headers: Headers, from: string, ownName: string): string | null {
  const host = headers.get("host");
  const origin = headers.get("origin");
  if (!isLoopback(from))
    return "only programs on this machine are given the log; on yours type  raft http PORT  and ask there";
  if (!meansThisMachine(host, ownName))
    return "ask by this machine's address, by its host name or as localhost: under any other name a foreign web page could ask";
  if (origin !== null && origin !== `http://${host}`)
    return "a web page from elsewhere asks, and this is for programs";
  return null;
}

/** A foreign page can let its own name lead here, and a browser then gives it the answer (DNS
 *  rebinding). It cannot do that with an address, nor with a name that is not looked up at its
 *  name server. `host`: the header, which programs may leave out. */
export function meansThisMachine(host: string | null, ownName: string): boolean {
  const name = (host ?? "localhost").replace(/:\d*$/, "").toLowerCase();
  const own = ownName.toLowerCase();
  const short = own.split(".")[0] ?? own;
  return (
    isIpv4(name) ||
    name.startsWith("[") ||
    ["localhost", own, short, `${short}.local`].includes(name)
  );
}
