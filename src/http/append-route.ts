/** Handles `POST /log`, which appends entries to the log. */

import { readEntries } from "./body.ts";
import { isGeneratedId, Problem } from "./problem.ts";
import { parseQuery, indexParser, parseFencingToken, parseLockName } from "./query.ts";
import { jsonResponse } from "./responses.ts";
import type { RouteDependencies, RouteContext } from "./route-context.ts";
import { IDLE_TIMEOUT_S, type TransferBudget } from "./transfer-budget.ts";

/** The body is an entry, or with `application/x-ndjson` one a line, all of them or none. Of these
 *  the answer names the first, and how many there are; the others follow it. */
export async function handleAppend(
  { client, clock }: RouteDependencies,
  budget: TransferBudget,
  { req, env }: RouteContext,
): Promise<Response> {
  const {
    "if-last": ifLast,
    lock: name,
    token,
  } = parseQuery(req, { "if-last": indexParser(0), lock: parseLockName, token: parseFencingToken });
  if ((name === undefined) !== (token === undefined))
    throw new Problem(
      400,
      "Nothing was appended, because the query parameters 'lock' and 'token' must be used together. Send the name of the lock and its fencing token, as in 'POST /log?lock=NAME&token=N'.",
    );
  const lock = name === undefined || token === undefined ? undefined : { name, token };
  const requestId = req.header("idempotency-key");
  if (requestId === "")
    throw new Problem(
      400,
      "Nothing was appended, because the Idempotency-Key header is empty. Send a value that is unique to this request, or omit the header.",
    );
  if (requestId !== undefined && isGeneratedId(requestId)) {
    throw new Problem(
      400,
      "Nothing was appended, because the Idempotency-Key has a format that is reserved for the request IDs that 'raft send' generates. Add a prefix to your keys, such as 'app-'.",
    );
  }
  const entries = await readEntries(req.raw, env, budget);
  // Bun delivers the body before it parses the bytes that follow. If those are invalid, as with a
  // Content-Length that is too small, it responds with 400 by itself and closes the connection.
  await new Promise<void>((resolve) => clock.defer(resolve));
  if (!env.isActive())
    throw new Problem(400, "Nothing was appended, because the connection was closed.");
  // The client's timeout applies from here on, and it may be longer than the idle timeout.
  env.setIdleTimeout(0);
  try {
    const result = await client.send(entries, { ifLast, lock, requestId });
    const { index, count, term, timeMs, duplicate } = result;
    return jsonResponse({ index, count, term, timeMs, duplicate });
  } finally {
    env.setIdleTimeout(IDLE_TIMEOUT_S);
  }
}
