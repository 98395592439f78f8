/**
 * Tests `openUdpSocket` with real sockets on loopback, for behavior that a fake network cannot
 * show.
 */

import { describe, expect, it, onTestFinished } from "vitest";
import type { Address } from "../../../../src/base/hosts.ts";
import type { UdpSocket } from "../../../../src/network/transport/types.ts";
import {
  type UdpSocketOptions,
  openUdpSocket,
} from "../../../../src/network/transport/udp-socket.ts";
import { freePort } from "../../../support/sockets.ts";

function tryOpen(options: Partial<UdpSocketOptions>) {
  return openUdpSocket({ host: "127.0.0.1", port: 0, onDatagram: () => {}, ...options });
}

async function open(options: Partial<UdpSocketOptions> = {}): Promise<UdpSocket> {
  const opened = await tryOpen(options);
  if (!opened.ok) throw new Error(opened.reason);
  onTestFinished(() => opened.socket.close());
  return opened.socket;
}

describe("UdpSocket", () => {
  it("reports its port and buffer size, and returns an error value if it cannot bind", async () => {
    const socket = await open();
    expect(socket.receiveBufferBytes).toBeGreaterThan(100_000);
    expect(socket.address.port).toBeGreaterThan(0);
    const second = await tryOpen({ port: socket.address.port });
    expect(second).toEqual({
      ok: false,
      code: "EADDRINUSE",
      reason: `cannot listen on 127.0.0.1:${socket.address.port}: EADDRINUSE`,
    });
    const foreign = await tryOpen({ host: "192.0.2.1" });
    expect(foreign).toMatchObject({ ok: false, code: "EADDRNOTAVAIL" });
  });

  it("still delivers the next datagram after a send to a closed port", async () => {
    const deadAddress: Address = { host: "127.0.0.1", port: await freePort() };
    const received = new Set<number>();
    const receiver = await open({ onDatagram: (datagram) => received.add(datagram[0]!) });
    const sender = await open();
    for (let i = 0; i < 100; i++) {
      sender.send(Uint8Array.of(i), deadAddress);
      sender.send(Uint8Array.of(i), receiver.address);
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    await expect.poll(() => received.size, { timeout: 30_000 }).toBe(100);
  });

  it("lets timers run while datagrams arrive faster than they are processed", async () => {
    const sender = await open();
    let processed = 0;
    let processedBeforeTimer: number | null = null;
    const receiver = await open({
      onDatagram() {
        if (processed++ === 0) setTimeout(() => (processedBeforeTimer = processed), 0);
        const endMs = performance.now() + 5;
        while (performance.now() < endMs);
        // Send a new datagram for each datagram received, so that the socket's queue never empties.
        if (processedBeforeTimer === null && processed < 100)
          sender.send(new Uint8Array(1), receiver.address);
      },
    });
    for (let i = 0; i < 10; i++) sender.send(new Uint8Array(1), receiver.address);
    await expect.poll(() => processedBeforeTimer, { timeout: 30_000 }).not.toBeNull();
    expect(processedBeforeTimer).toBeLessThan(50);
  });

  it("drops and counts datagrams that were queued for too long", async () => {
    const sender = await open();
    let processed = 0;
    const receiver = await open({
      onDatagram() {
        processed += 1;
        Bun.sleepSync(10);
      },
    });
    for (let i = 0; i < 60; i++) sender.send(new Uint8Array(1), receiver.address);
    const dropped = (): number => receiver.queueDrops?.() ?? 0;
    await expect.poll(() => processed + dropped(), { timeout: 30_000 }).toBe(60);
    expect(dropped()).toBeGreaterThan(0);
  });

  it("continues to send after an oversized datagram has failed", async () => {
    let received = 0;
    const receiver = await open({ onDatagram: () => received++ });
    const sender = await open();
    sender.send(new Uint8Array(65_508), receiver.address);
    sender.send(new Uint8Array(65_507), receiver.address);
    await expect.poll(() => received, { timeout: 30_000 }).toBe(1);
    await sender.close();
    sender.send(new Uint8Array(1), receiver.address);
  });
});

describe.runIf(process.platform === "linux")("UdpSocket.sendBatch", () => {
  async function openPair() {
    const sizes: number[] = [];
    const { address } = await open({ onDatagram: ({ length }) => sizes.push(length) });
    const sender = await open();
    const sendBatch = (totalBytes: number, datagramBytes: number) =>
      sender.sendBatch?.({ bytes: new Uint8Array(totalBytes), datagramBytes }, address);
    return { sizes, sender, address, sendBatch };
  }

  it("sends separate datagrams, and does not split a larger datagram that follows", async () => {
    const { sizes, sender, address, sendBatch } = await openPair();
    expect(sendBatch(2_500, 1_200)).toBe(true);
    sender.send(new Uint8Array(5_000), address);
    expect(sendBatch(1_400, 700)).toBe(true);
    await expect
      .poll(() => sizes, { timeout: 30_000 })
      .toEqual([1_200, 1_200, 100, 5_000, 700, 700]);
  });

  it("repeats a batch with its own datagram size after a send to a closed port", async () => {
    const { sizes, sender, address, sendBatch } = await openPair();
    sender.send(Uint8Array.of(1), { host: "127.0.0.1", port: await freePort() });
    sendBatch(1_400, 700);
    sender.send(new Uint8Array(700), address);
    await expect.poll(() => sizes, { timeout: 30_000 }).toEqual([700, 700, 700]);
  });

  it("declines batches after the kernel has rejected one, and still sends datagrams", async () => {
    const { sizes, sender, address, sendBatch } = await openPair();
    // No kernel accepts this many datagrams in one send.
    expect(sendBatch(60_000, 10)).toBe(true);
    sender.send(new Uint8Array(100), address);
    await expect.poll(() => sizes, { timeout: 30_000 }).toEqual([100]);
    expect(sendBatch(2_500, 1_200)).toBe(false);
  });
});
