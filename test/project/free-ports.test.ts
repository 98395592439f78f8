/** Tests that the ports which tests choose stay free while a test restarts its server. */

import { createSocket } from "node:dgram";
import { once } from "node:events";
import { describe, expect, it, onTestFinished } from "vitest";
import { freePorts } from "../bench/free-ports.ts";

/** The lowest port that Linux, macOS or Windows assigns by default to a socket without a port. */
const FIRST_EPHEMERAL_PORT = 32_768;

describe("freePorts", () => {
  it("returns distinct ports that the kernel does not assign to other sockets", async () => {
    const ports = [...(await freePorts(20)), ...(await freePorts(20))];
    expect(new Set(ports).size).toBe(40);
    expect(Math.max(...ports)).toBeLessThan(FIRST_EPHEMERAL_PORT);
  });

  it("skips a port that only a UDP socket uses", async () => {
    const ports = await freePorts(3);
    // The search continues with the next port.
    const taken = Math.max(...ports) + 1;
    const socket = createSocket("udp4");
    onTestFinished(() => void socket.close());
    await once(socket.bind({ address: "127.0.0.1", port: taken }), "listening").catch(() => {});
    expect(await freePorts(3)).not.toContain(taken);
  });
});
