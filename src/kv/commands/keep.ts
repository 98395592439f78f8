/** Implements `raft kv put --keep`, which keeps a key for as long as the command runs. */

import { sleep } from "../../base/os/clock.ts";
import { quoted } from "../../base/text.ts";
import { isClusterReplaced, isRaftError } from "../../client/errors.ts";
import { isOutage } from "../../client/kv/errors.ts";
import { RENEWALS_PER_TTL } from "../../client/kv/keeper.ts";
import { RETRY_DELAY_MS } from "../../client/kv/pause.ts";
import type { KvClient, KvData } from "../../client/kv/types.ts";
import { inheritedClusterId } from "../../client/lookup/variables.ts";
import { labeled } from "../../diagnostics/format.ts";
import { inheritedLock } from "../../cli/cluster/inherited-cluster.ts";
import type { CommandContext } from "../../cli/command.ts";
import { EXIT, type ExitCode, UsageError } from "../../cli/exit-codes.ts";
import { print, readValue } from "./io.ts";
import type { PutRequest } from "./put.ts";
import type { KvArguments } from "./request.ts";
import { withStore } from "./subcommand.ts";

/**
 * Keeps the request's key until the command is interrupted, and then deletes it. If the cluster is
 * restored or set up again, continues in the new one.
 */
export async function keepKey(
  request: PutRequest,
  args: KvArguments,
  context: CommandContext,
): Promise<ExitCode> {
  let value: KvData | null = request.value;
  for (;;) {
    const exitCode = await withStore(
      args,
      context,
      { reportsLongWait: false },
      async ({ client, cluster }) => {
        const { environment } = context.machine;
        if (inheritedLock(cluster, environment) !== null)
          throw new UsageError(
            "--keep cannot be used under 'raft lock', because a renewal does not check the lock\nRepeat a put with --ttl instead, or start this command outside the lock.",
            false,
          );
        value ??= await readValue(context);
        try {
          await keepInCluster(request, value, client.kv, context);
          return EXIT.success;
        } catch (error) {
          // With RAFT_CLUSTER_ID, a new client would also use only the old cluster.
          if (!isClusterReplaced(error) || inheritedClusterId(cluster, environment)) throw error;
          context.terminal.printMessage(
            "The cluster has been replaced. Connecting to the new one.",
          );
          return EXIT.rejected;
        }
      },
    );
    if (exitCode === EXIT.success || context.signal.aborted) return EXIT.success;
  }
}

/** Prints each write, and reports the start and the end of each outage on standard error. */
async function keepInCluster(
  request: PutRequest,
  value: KvData,
  kv: KvClient,
  context: CommandContext,
): Promise<void> {
  const { key, ttlSeconds } = request;
  const { clock, signal, terminal } = context;
  const ttlMs = ttlSeconds! * 1_000;
  let lastRevision: number | null = null;
  let isWaiting = false;
  while (!signal.aborted) {
    let nextMs = clock.monotonicMs() + ttlMs / RENEWALS_PER_TTL;
    try {
      const { revision, lease } = await kv.renewOrPut(key, value, ttlMs);
      if (isWaiting) terminal.printMessage("Resumed the renewals.");
      isWaiting = false;
      const isWritten = revision !== lastRevision;
      lastRevision = revision;
      const text = `Stored ${quoted(key)} at revision ${revision}. It stays until this command ends.`;
      if (isWritten) await print(request.format, text, { key, revision, lease }, context);
    } catch (error) {
      if (signal.aborted) break;
      if (!isOutage(error)) throw error;
      if (!isWaiting) terminal.printMessage(`The renewal is waiting: ${error.summary}`);
      isWaiting = true;
      nextMs = clock.monotonicMs() + RETRY_DELAY_MS;
    }
    await sleep(clock, Math.max(0, nextMs - clock.monotonicMs()), signal);
  }
  if (lastRevision === null) return;
  try {
    await kv.delete({ key }, { ifRevision: lastRevision });
  } catch (error) {
    if (!isRaftError(error)) throw error;
    // If the condition has failed, the key is gone or belongs to another program.
    if (error.code === "CONDITION_FAILED") return;
    const reason = `${quoted(key)} may stay until it expires: ${error.summary}`;
    terminal.printMessage(labeled("warning", reason));
  }
}
