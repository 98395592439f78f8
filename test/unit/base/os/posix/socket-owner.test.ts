/** Tests the lookup of a socket's owner on real sockets, by a query and by the tables in /proc. */

import { createSocket } from "node:dgram";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type * as Libc from "../../../../../src/base/os/posix/libc.ts";

const HOST = "127.0.0.1";
const UID = process.geteuid?.();
const runtime = vi.hoisted(() => ({ problem: null as string | null }));
vi.mock("../../../../../src/base/os/posix/libc.ts", async (original) => ({
  ...(await original<typeof Libc>()),
  libcProblem: () => runtime.problem,
}));

/** Opens a connection from `HOST` to a server on all addresses. */
async function openConnection(to = HOST) {
  const server = createServer({ allowHalfOpen: true }).listen(0, "0.0.0.0");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const client = connect({ host: to, port });
  const [accepted] = (await once(server, "connection")) as [Socket];
  accepted.on("error", () => {}).resume();
  onTestFinished(() => void [client.destroy(), accepted.destroy(), server.close()]);
  const peer = { host: accepted.remoteAddress!, port: accepted.remotePort! };
  return { client, accepted, peer, own: { host: to, port } };
}

describe.skipIf(process.platform !== "linux").each([
  ["with the C library", null],
  ["without the C library", "unavailable"],
])("findSocketOwner %s", (_, problem) => {
  const load = () => {
    runtime.problem = problem;
    vi.resetModules();
    return import("../../../../../src/base/os/posix/socket-owner.ts");
  };

  it("finds a TCP client only by both addresses and both ports", async () => {
    const { findSocketOwner } = await load();
    const { peer, own } = await openConnection();
    expect(findSocketOwner("tcp", peer, own)).toBe(UID);
    expect(findSocketOwner("tcp", { ...peer, host: "127.0.0.2" }, own)).toBe("none");
    expect(findSocketOwner("tcp", peer, { ...own, host: "127.0.0.2" })).toBe("none");
    expect(findSocketOwner("tcp", peer, { ...own, port: 1 })).toBe("none");
  });

  it("finds no owner of a closed socket, which the kernel may show as root's", async () => {
    const { findSocketOwner, toLocalUser } = await load();
    const { client, accepted, peer, own } = await openConnection();
    client.destroy();
    await once(accepted, "end");
    expect(findSocketOwner("tcp", peer, own)).toBe("none");
    expect(toLocalUser("none", { hasKey: false })).toBe("unidentified");
  });

  it("does not take a server on the client's port for the client", async () => {
    const { findSocketOwner } = await load();
    const { own } = await openConnection();
    expect(findSocketOwner("tcp", own, { host: HOST, port: 1 })).toBe("none");
  });

  it("finds the UDP socket that would receive a reply", async () => {
    const { findSocketOwner } = await load();
    const own = { host: HOST, port: 1 };
    for (const host of [HOST, "0.0.0.0"]) {
      const socket = createSocket("udp4").bind(0, host);
      await once(socket, "listening");
      const { port } = socket.address();
      expect(findSocketOwner("udp", { host: HOST, port }, own)).toBe(UID);
      expect(findSocketOwner("udp", { host: "127.0.0.2", port }, own)).toBe(
        host === HOST ? "none" : UID,
      );
      await once(socket.close(), "close");
      expect(findSocketOwner("udp", { host: HOST, port }, own)).toBe("none");
    }
  });

  it("is given the address that a client of a port on all addresses has used", async () => {
    const { listAcceptedHosts } = await load();
    const { peer, own } = await openConnection("127.0.0.9");
    const hostsOf = listAcceptedHosts({ host: "0.0.0.0", port: own.port });
    expect(hostsOf(peer)).toEqual(["127.0.0.9"]);
    expect(hostsOf({ ...peer, host: "127.0.0.3" })).toEqual([]);
  });
});
