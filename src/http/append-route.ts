/** Handles `POST /log`, which appends entries to the log. */

import { MAX_REQUEST_ID_LENGTH } from "../base/limits.ts";
import { readEntries } from "./body.ts";
import { isGeneratedId, Problem } from "./problem.ts";
import { parseQuery, indexParser } from "./query.ts";
import { jsonResponse } from "./responses.ts";
import type { RouteDependencies, RouteContext } from "./route-context.ts";
import { IDLE_TIMEOUT_S, type TransferBudget } from "./transfer-budget.ts";

/**
 * Appends the request body to the log as one entry. If the body has a media type such as
 * `application/x-ndjson`, appends each line as an entry, atomically and at consecutive indexes. The
 * response gives the first index and the number of entries.
 *
 * @throws {Problem} If the request is invalid or the gateway is overloaded.
 * @throws {RaftError} If the cluster does not acknowledge the append.
 */
export async function handleAppend(
  { client }: RouteDependencies,
  budget: TransferBudget,
  { req, env }: RouteContext,
): Promise<Response> {
  const { "if-last": ifLast } = parseQuery(req, { "if-last": indexParser(0) });
  const requestId = req.header("idempotency-key");
  if (requestId === "")
    throw new Problem(
      400,
      "Nothing was appended, because the Idempotency-Key header is empty. Send a value that is unique to this request, or omit the header.",
    );
  if (requestId !== undefined && requestId.length > MAX_REQUEST_ID_LENGTH)
    throw new Problem(
      400,
      `Nothing was appended, because the Idempotency-Key is longer than ${MAX_REQUEST_ID_LENGTH} bytes. Use a shorter key, such as a hash of this one.`,
    );
  if (requestId !== undefined && isGeneratedId(requestId)) {
    throw new Problem(
      400,
      "Nothing was appended, because the Idempotency-Key has a format that is reserved for the request IDs that 'raft send' generates. Add a prefix to your keys, such as 'app-'.",
    );
  }
  const entries = await readEntries(req.raw, env, budget);
  // Disable the connection's idle timeout, because the append has its own timeout, which may be
  // longer.
  env.setIdleTimeout(0);
  try {
    const result = await client.send(entries, { ifLast, requestId });
    const { index, count, term, timeMs, duplicate } = result;
    return jsonResponse({ index, count, term, timeMs, duplicate });
  } finally {
    env.setIdleTimeout(IDLE_TIMEOUT_S);
  }
}
