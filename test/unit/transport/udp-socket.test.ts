/** Real sockets on loopback: what cannot be shown in memory. */

import { describe, expect, it, onTestFinished } from "vitest";
import type { Address } from "../../../src/base/hosts.ts";
import type { UdpSocket } from "../../../src/transport/types.ts";
import { type UdpSocketOptions, openUdpSocket } from "../../../src/transport/udp-socket.ts";
import { freePort } from "../../support/sockets.ts";

function tryOpen(options: Partial<UdpSocketOptions>) {
  return openUdpSocket({ host: "127.0.0.1", port: 0, onDatagram: () => {}, ...options });
}

async function open(options: Partial<UdpSocketOptions> = {}): Promise<UdpSocket> {
  const opened = await tryOpen(options);
  if (!opened.ok) throw new Error(opened.reason);
  onTestFinished(() => opened.socket.close());
  return opened.socket;
}

describe("a socket", () => {
  it("says what the kernel gave, and that a port is in use, as values", async () => {
    const socket = await open();
    expect(socket.receiveBufferBytes).toBeGreaterThan(100_000);
    expect(socket.address.port).toBeGreaterThan(0);
    const again = await tryOpen({ port: socket.address.port });
    expect(again).toEqual({
      ok: false,
      code: "EADDRINUSE",
      reason: `cannot listen on 127.0.0.1:${socket.address.port}: EADDRINUSE`,
    });
    const foreign = await tryOpen({ host: "192.0.2.1" });
    expect(foreign).toMatchObject({ ok: false, code: "EADDRNOTAVAIL" });
  });

  it("still reaches the living when a dead process is named first in the same turn", async () => {
    const deadAddress: Address = { host: "127.0.0.1", port: await freePort() };
    const heard = new Set<number>();
    const receiver = await open({ onDatagram: (datagram) => heard.add(datagram[0]!) });
    const sender = await open();
    for (let i = 0; i < 100; i++) {
      sender.send(Uint8Array.of(i), deadAddress);
      sender.send(Uint8Array.of(i), receiver.address);
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    await expect.poll(() => heard.size, { timeout: 2_000 }).toBe(100);
  });

  it("lets timers run while datagrams come faster than they are taken in", async () => {
    const sender = await open();
    let taken = 0;
    let takenBefore: number | null = null;
    const receiver = await open({
      onDatagram() {
        if (taken++ === 0) setTimeout(() => (takenBefore = taken), 0);
        const endMs = performance.now() + 5;
        while (performance.now() < endMs);
        // One more for each that is taken in: there is no end of them.
        if (takenBefore === null && taken < 100) sender.send(new Uint8Array(1), receiver.address);
      },
    });
    for (let at = 0; at < 10; at++) sender.send(new Uint8Array(1), receiver.address);
    await expect.poll(() => takenBefore, { timeout: 10_000 }).not.toBeNull();
    expect(takenBefore).toBeLessThan(50);
  });

  it("counts the datagrams that it drops because they have waited too long", async () => {
    const sender = await open();
    let taken = 0;
    const receiver = await open({
      onDatagram() {
        taken += 1;
        Bun.sleepSync(10);
      },
    });
    for (let at = 0; at < 60; at++) sender.send(new Uint8Array(1), receiver.address);
    const dropped = (): number => receiver.queueDrops?.() ?? 0;
    await expect.poll(() => taken + dropped(), { timeout: 10_000 }).toBe(60);
    expect(dropped()).toBeGreaterThan(0);
  });

  it("goes on behind a datagram that cannot be sent", async () => {
    let heard = 0;
    const receiver = await open({ onDatagram: () => heard++ });
    const sender = await open();
    sender.send(new Uint8Array(65_508), receiver.address);
    sender.send(new Uint8Array(65_507), receiver.address);
    await expect.poll(() => heard, { timeout: 10_000 }).toBe(1);
    await sender.close();
    sender.send(new Uint8Array(1), receiver.address);
  });
});
