/** Lets the loops of `client.kv` wait between their calls, on the client's clock. */

import { onAbort } from "../../base/abort.ts";
import { sleep } from "../../base/os/clock.ts";
import type { RpcClient } from "../rpc.ts";

/** The pause before a watch or a renewal tries again, and between the polls of an unused store. */
export const RETRY_DELAY_MS = 200;

/** The part of a client that tells the time, and whether the client has been closed. */
export type ClientLifetime = Pick<RpcClient, "clock" | "isClosed" | "onClose">;

/** Waits for `delayMs`, or until `signal` is aborted or the client is closed. */
export async function pause(
  client: ClientLifetime,
  delayMs: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (client.isClosed || signal?.aborted === true) return;
  const ended = new AbortController();
  const end = (): void => ended.abort();
  const removeCloseHandler = client.onClose(end);
  const removeAbortHandler = onAbort(signal, end);
  await sleep(client.clock, Math.max(0, delayMs), ended.signal);
  removeAbortHandler();
  removeCloseHandler();
}
