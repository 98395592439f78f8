/** Loads TLS ports with handshakes: those of attackers without credentials, and honest ones. */

import { once } from "node:events";
import { connect as connectTcp, type Socket } from "node:net";
import { connect, createSecureContext, type SecureContext } from "node:tls";
import { describe, expect, it, onTestFinished } from "vitest";
import { MAX_PORT_CONNECTIONS } from "../../src/base/limits.ts";
import { connectionBudget } from "../../src/service/descriptors.ts";
import { freePorts } from "../bench/free-ports.ts";
import { sleep, waitForText } from "../support/e2e/cluster-fixture.ts";
import { Bystander } from "../support/etcd/bystander.ts";
import { SecureCluster } from "../support/etcd/secure-cluster.ts";
import { costlyChain } from "../support/service/certificates.ts";

/** The number of handshakes that the attack keeps open on each port with each chain. */
const CONCURRENCY = 20;
const RECONNECT_DELAY_MS = 200;
/** The number of honest clients that connect at the same time. */
const STORM_CLIENTS = 3_000;
const FLOOD_MESSAGE = /too many TLS handshakes are in progress/;
/** Whether the limit on open files lets a port have its full number of handshakes. */
const HAS_DESCRIPTORS = connectionBudget() >= 4 * MAX_PORT_CONNECTIONS;

/** Repeats handshakes with a chain that just fits, and with one that is far too large. */
async function startAttack(ports: readonly number[], hostOf: () => string): Promise<() => void> {
  const sockets = new Set<Socket>();
  let isStopped = false;
  for (const length of [4, 26]) {
    const secureContext = createSecureContext(await costlyChain(length));
    const attack = (port: number): void => {
      if (isStopped) return;
      const socket = connectTcp({ host: "127.0.0.1", port, localAddress: hostOf() });
      sockets.add(socket.on("error", () => {}));
      connect({ socket, secureContext, rejectUnauthorized: false })
        .on("error", () => {})
        .on("close", () => {
          sockets.delete(socket.destroy());
          setTimeout(attack, RECONNECT_DELAY_MS, port);
        })
        .resume();
    };
    for (let count = 0; count < CONCURRENCY; count++) ports.forEach(attack);
  }
  const stop = (): void => {
    isStopped = true;
    for (const socket of sockets) socket.destroy();
  };
  onTestFinished(stop);
  return stop;
}

/** Starts a cluster of one node, and issues a certificate for its clients. */
async function startNode() {
  const cluster = await SecureCluster.startOneNode();
  const secureContext = createSecureContext((await cluster.issue("app")).credentials);
  return { port: cluster.port, node: cluster.process, secureContext };
}

/** Opens TCP connections one at a time, so that the kernel's listen queue does not pace them. */
async function openSockets(port: number, localAddress: string, count: number): Promise<Socket[]> {
  const sockets: Socket[] = [];
  onTestFinished(() => sockets.forEach((socket) => socket.destroy()));
  while (sockets.length < count) {
    const socket = connectTcp({ host: "127.0.0.1", port, localAddress }).on("error", () => {});
    sockets.push(socket);
    await once(socket, "connect");
  }
  return sockets;
}

/** Starts TLS on a connection, and reports whether the server responds to a request. */
function isServed(socket: Socket, secureContext: SecureContext): Promise<boolean> {
  return new Promise((resolve) => {
    if (socket.destroyed) return resolve(false);
    socket.once("close", () => resolve(false));
    connect({ socket, secureContext, host: "127.0.0.1" })
      .on("error", () => resolve(false))
      .once("data", (bytes) => resolve(String(bytes).startsWith("HTTP/1.1 200")))
      .write("GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
  });
}

describe.runIf(process.platform === "linux" && HAS_DESCRIPTORS)("thousands of handshakes", () => {
  it("are not taken for a flood if honest clients share one address", async () => {
    const { port, node, secureContext } = await startNode();
    const sockets = await openSockets(port, "127.0.0.1", STORM_CLIENTS);
    const serve = async (socket: Socket): Promise<void> => {
      // On a slow machine, the turn of some clients does not come in time.
      while (!(await isServed(socket, secureContext))) {
        expect(node.lines.join("\n")).not.toMatch(FLOOD_MESSAGE);
        await sleep(1_000);
        socket = (await openSockets(port, "127.0.0.1", 1))[0]!;
      }
    };
    await Promise.all(sockets.map(serve));
    expect(node.lines.join("\n")).not.toMatch(FLOOD_MESSAGE);
  });

  it("do not keep out a client at another address", async () => {
    const { port, node, secureContext } = await startNode();
    await openSockets(port, "127.0.0.2", MAX_PORT_CONNECTIONS + 100);
    await waitForText(node, FLOOD_MESSAGE);
    for (const socket of await openSockets(port, "127.0.0.1", 10))
      expect(await isServed(socket, secureContext)).toBe(true);
  });
});

describe.runIf(process.platform === "linux")("costly certificate chains", () => {
  it("leave the store and the gateway serving old and new clients", async () => {
    const httpPort = (await freePorts(1))[0]!;
    const cluster = await SecureCluster.start((id) =>
      id === 1 ? ["--http", `0.0.0.0:${httpPort}`, "--http-tls"] : [],
    );
    const { credentials } = await cluster.issue("monitor");
    const bystander = await Bystander.start(cluster);
    const ports = [...cluster.ports, httpPort];
    const expectNewClients = async (): Promise<void> => {
      for (const port of ports) {
        const options = { tls: credentials, keepalive: false, signal: AbortSignal.timeout(8_000) };
        expect((await fetch(`https://127.0.0.1:${port}/readyz`, options)).status).toBe(200);
      }
    };
    await expectNewClients();

    let count = 0;
    const stop = await startAttack(ports, () => `127.0.1.${1 + (count++ % 250)}`);
    await bystander.expectService();
    await expectNewClients();
    stop();
    await bystander.expectRecovery();
  });
});
