/** Attacks the TLS ports of three nodes with handshakes that need no credentials. */

import { connect as connectTcp, type Socket } from "node:net";
import { connect, createSecureContext } from "node:tls";
import { describe, expect, it, onTestFinished } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { Bystander } from "../support/etcd/bystander.ts";
import { SecureCluster } from "../support/etcd/secure-cluster.ts";
import { costlyChain } from "../support/service/certificates.ts";

/** The number of handshakes that the attack keeps open on each port with each chain. */
const CONCURRENCY = 20;
const RECONNECT_DELAY_MS = 200;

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
