/** Tests that the store keeps serving while one client sends commands that take long to apply. */

import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { encodeCommand } from "../../src/formats/kv/commands.ts";
import { COMPARE_RESULT } from "../../src/formats/kv/messages.ts";
import { parseKeyFile } from "../../src/network/transport/key-file.ts";
import { Bystander } from "../support/etcd/bystander.ts";
import { GrpcClient } from "../support/etcd/grpc-client.ts";
import { connectProposer } from "../support/etcd/raw-appends.ts";
import { SecureCluster } from "../support/etcd/secure-cluster.ts";
import { bytes, condition, op, txnRequest } from "../support/etcd/store-fixture.ts";

/**
 * The number of keys that each condition examines. The few commands that the limits admit at a time
 * must fit into the bystander's deadline, even if all three servers share two slow cores.
 */
const KEY_COUNT = 20_000;
/** The number of conditions in a transaction, each of which examines all keys. */
const SCANS = 4;

describe("costly commands", () => {
  it("from a client key and a limited certificate leave the store usable", async () => {
    const cluster = await SecureCluster.start();
    const { fixture, ports } = cluster;
    const keyFile = (await fixture.mustRun(["key", "client"])).trim();
    const parsed = parseKeyFile(readFileSync(keyFile, "utf8"));
    if (!parsed.ok) throw new Error(parsed.reason);
    const client = await fixture.client({ key: parsed.key, timeoutMs: 60_000 });
    const fill = Array.from({ length: KEY_COUNT / 100 }, (_, round) => {
      const success = Array.from({ length: 100 }, (_put, at) => op.put(`/shop/${round}/${at}`));
      return encodeCommand({ type: "txn", request: txnRequest(success) });
    });
    await Promise.all(fill.map(connectProposer(client).propose));
    const { credentials } = await cluster.issue("shop", "--prefix", "/shop/");
    const bystander = await Bystander.start(cluster);

    const scan = condition("/shop/", { rangeEnd: bytes("/shop0"), result: COMPARE_RESULT.greater });
    const request = txnRequest([op.put("/shop/a")], [], Array(SCANS).fill(scan));
    const command = encodeCommand({ type: "txn", request });
    const applied = { native: 0, etcd: 0 };
    for (let session = 0; session < 8; session++) {
      const { propose } = connectProposer(client);
      for (let count = 0; count < 2_000; count++)
        propose(command).then(
          () => applied.native++,
          () => {},
        );
    }
    const range = { key: Buffer.from("/shop/"), range_end: Buffer.from("/shop0") };
    const compare = Array.from(
      { length: SCANS },
      () =>
        ({
          ...range,
          result: "Greater",
          target: "Version",
          version: 0,
        }) as const,
    );
    const txn = { compare, success: [{ request_put: { key: Buffer.from("/shop/a") } }] };
    const attackers = ports.map((port) => new GrpcClient(port, credentials));
    let isAttacking = true;
    const attack = async (attacker: GrpcClient): Promise<void> => {
      for (;;) {
        const response = await attacker.call("KV/Txn", txn).catch(() => null);
        if (response?.succeeded === true) applied.etcd++;
        if (!isAttacking) return;
      }
    };
    for (const attacker of attackers)
      for (let count = 0; count < 500; count++) void attack(attacker);
    try {
      await bystander.expectService();
    } finally {
      isAttacking = false;
      for (const attacker of attackers) attacker.close();
      await client.close();
    }
    await bystander.expectRecovery();
    expect(applied.native).toBeGreaterThan(0);
    expect(applied.etcd).toBeGreaterThan(0);
  });
});
