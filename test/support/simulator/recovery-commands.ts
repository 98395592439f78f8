/** Runs the production code of `raft recover`, `backup` and `restore` in a simulated cluster. */

import type { Disk } from "../../../src/base/os/disk.ts";
import { runToCompletion } from "../../../src/base/steps.ts";
import { backUp, type BackupOptions } from "../../../src/backup/rules/backup.ts";
import { runRecovery } from "../../../src/backup/rules/recover.ts";
import type {
  RecoveryHost,
  RecoveryOptions,
  RecoveryOutcome,
} from "../../../src/backup/rules/types.ts";
import { entropyOf } from "../../../src/teaching/simulator/random-streams.ts";
import { inspectDisk } from "../../../src/storage/offline/inspect.ts";
import { OfflineLog } from "../../../src/storage/offline/offline-log.ts";
import { readIndexGaps } from "../../../src/storage/recovery/manifest.ts";
import { restore } from "../../../src/storage/recovery/restore.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import type { FaultyMachine } from "./faulty-machine.ts";

/**
 * Runs `raft recover --yes` on `machine`.
 *
 * @param overrides - The command's options, and replacements for parts of the machine or its user.
 */
export async function recoverOn(
  cluster: FaultyCluster,
  machine: FaultyMachine,
  overrides: RecoveryOptions & Partial<RecoveryHost<FaultyMachine>> = {},
): Promise<RecoveryOutcome<FaultyMachine>> {
  const { disk, host: address } = machine;
  const host: RecoveryHost<FaultyMachine> = {
    hasKey: cluster.key.auth === "key",
    clock: { wallMs: () => Math.floor(machine.wallClockOffsetMs + cluster.nowMs) },
    entropy: entropyOf(cluster.randomStream(`recovery ${cluster.clients.length}`)),
    limits: cluster.plan.limits,
    findSurvivors: async () => {
      const data = inspectDisk(disk);
      if (!data?.identity?.bootstrapRecord) return [];
      return [{ node: machine, identity: data.identity, data, disk, isRunning: machine.running }];
    },
    network: () => ({ localAddresses: [address], connected: [{ address, netmask: "255.0.0.0" }] }),
    onVerifying: () => {},
    confirm: async () => true,
    withStoppedNode: async (node, _status, change) => {
      node.kill();
      return change(disk);
    },
    ...overrides,
  };
  const program = cluster.addClient({ timeoutMs: cluster.electionTimeoutMs * 3 }, address);
  try {
    return await runRecovery(await program.connect(), cluster.key.cluster, host, overrides);
  } finally {
    program.kill();
  }
}

/** Kills all nodes and clients, runs `raft restore` on the emptied `machine`, and starts it. */
export function restoreOn(
  cluster: FaultyCluster,
  machine: FaultyMachine,
  backup: Disk,
  lastIndex?: number,
): void {
  for (const each of cluster.machines.values()) each.kill();
  for (const client of cluster.clients) client.kill();
  for (const name of machine.disk.list()) machine.disk.remove(name);
  machine.disk.capacityBytes = 1e9;
  const member = {
    cluster: cluster.key.cluster,
    id: machine.id,
    incarnation: "7".repeat(32),
    nowMs: Math.floor(machine.wallClockOffsetMs + cluster.nowMs),
    requiresKey: false,
  };
  const log = OfflineLog.open(backup, undefined, cluster.plan.limits)!;
  runToCompletion(restore(log, machine.disk, member, lastIndex, readIndexGaps(backup)));
  machine.start();
}

/** Runs `raft backup` on a machine of its own, with `disk` as the backup's directory. */
export async function backUpTo(
  cluster: FaultyCluster,
  disk: Disk,
  onProgress: BackupOptions["onProgress"] = () => {},
  overrides: Partial<BackupOptions> = {},
): ReturnType<typeof backUp> {
  const program = cluster.addClient({ timeoutMs: cluster.electionTimeoutMs * 10 });
  try {
    return await backUp(await program.connect(), {
      cluster: cluster.key.cluster,
      hasKey: cluster.key.auth === "key",
      runId: String(cluster.clients.length),
      clock: program.process.clock,
      signal: new AbortController().signal,
      openDisk: () => disk,
      onProgress,
      ...overrides,
    });
  } finally {
    program.kill();
  }
}
