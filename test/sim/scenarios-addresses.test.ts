/** All machines get other addresses at once while their nodes run, as from another router. One
 *  after the other is tried with real ones, in test/e2e. */

import { expect, it } from "vitest";
import type { MonotonicMs } from "../../src/base/types.ts";
import { Stage } from "./stage.ts";

/** Nodes and clients listen on all addresses of their machines. */
function stageThatMoves(): Stage {
  const stage = new Stage();
  const { network } = stage.cluster;
  const open = network.openUdpSocket.bind(network);
  network.openUdpSocket = async (...wish) => {
    const opened = await open(...wish);
    if (!opened.ok) return opened;
    const address = { host: "0.0.0.0", port: opened.socket.address.port };
    return { ok: true, socket: { ...opened.socket, address } };
  };
  for (const machine of stage.cluster.machines.values()) machine.start();
  return stage;
}

/** Returns when. */
function moveAll({ cluster }: Stage): MonotonicMs {
  const hosts = [...cluster.machines.values(), ...cluster.clients].map(({ host }) => host);
  for (const [at, host] of hosts.entries()) cluster.network.move(host, `192.168.7.${at + 1}`);
  return cluster.nowMs;
}

/** Everybody follows whoever leads. */
function isWhole(stage: Stage): boolean {
  const leaders = stage.members().map(({ core }) => core.leader);
  return leaders.length === 3 && leaders[0] !== null && new Set(leaders).size === 1;
}

it("machines that all get other addresses find each other within a second", async () => {
  const stage = stageThatMoves();
  const { cluster } = stage;
  await stage.until("it is founded", () => isWhole(stage));
  const movedMs = moveAll(stage);
  await stage.until("nobody hears anybody", () => !isWhole(stage));
  await cluster.run(movedMs + 1_000, () => isWhole(stage));
  expect(isWhole(stage)).toBe(true);
});
