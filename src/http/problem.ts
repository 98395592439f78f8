/** Answers that are no success. They are `application/problem+json` (RFC 9457), so that nobody
 *  takes a proxy's 503 for one of these. */

import { failureJson } from "../client/json.ts";
import { parseRequestId } from "../client/session.ts";
import { RaftError } from "../client/types.ts";
import { asParagraph } from "../diagnostics/format.ts";

/** Whoever was told to come back later does so after this, seconds. */
const RETRY_AFTER_S = "1";

/** Thrown where a request cannot be met, and given as its answer. */
export class Problem extends Error {
  override readonly name = "Problem";
  readonly status: number;
  /** Beside the sentence, which says what happened this time. */
  readonly fields: Readonly<Record<string, unknown>>;
  readonly #headers: Readonly<Record<string, string>>;

  constructor(
    status: number,
    detail: string,
    fields: Readonly<Record<string, unknown>> = {},
    headers: Readonly<Record<string, string>> = {},
  ) {
    super(detail);
    this.status = status;
    this.fields = fields;
    this.#headers = headers;
  }

  /** One line of JSON. */
  get json(): string {
    return `${JSON.stringify({ status: this.status, detail: this.message, ...this.fields })}\n`;
  }

  response(): Response {
    const body = Buffer.from(this.json);
    const headers = new Headers({
      "content-type": "application/problem+json",
      "content-length": String(body.length),
      ...this.#headers,
    });
    if (this.status === 429 || this.status === 503) headers.set("retry-after", RETRY_AFTER_S);
    return new Response(body, { status: this.status, headers });
  }
}

/** What to answer to whoever asked for what failed so. */
export function problemOf(error: unknown): Problem {
  if (error instanceof Problem) return error;
  if (!(error instanceof RaftError))
    return new Problem(
      500,
      `The request failed because of an internal error. This is a bug in raft; please report it with this message: ${String(error)}`,
    );
  const { requestId } = error;
  const fields = {
    ...failureJson(error),
    ...(requestId !== null && !isGeneratedId(requestId) && { requestId }),
  };
  const status = statusOf(error);
  return new Problem(status, detailOf(error, status), fields);
}

/**
 * Reports whether `requestId` has the form of the IDs that the client generates. The gateway
 * neither returns nor accepts them: all requests without a key share one session, so a retry under
 * such an ID would wait for the earlier requests of other senders, which may never be retried.
 */
export function isGeneratedId(requestId: string): boolean {
  return parseRequestId(requestId).bornAt !== 0;
}

/** Describes the failure with advice for an HTTP client in place of that for the command line. */
function detailOf(error: RaftError, status: number): string {
  const { what, first, lastIndex, requestId, isClusterReplaced } = error;
  if (first !== null)
    return `The requested entries are no longer available, because entries before index ${first} have been trimmed. To read from the oldest available entry, use 'GET /log?from=${first}'.`;
  if (lastIndex !== null) {
    const actual =
      lastIndex === 0
        ? "No client has appended an entry yet"
        : `The last entry from a client is at index ${lastIndex}`;
    return `Nothing was appended, because the if-last condition does not hold. ${actual}.`;
  }
  const cause = withoutCommands(what);
  const hasKey = requestId !== null && !isGeneratedId(requestId);
  if (isClusterReplaced)
    return `${cause} A running HTTP gateway never switches to another cluster. To use the new cluster, check what its log contains, and then restart 'raft http' or use the gateway of one of the new cluster's nodes.`;
  if (status === 422) return `${cause} Over HTTP, the request ID is the Idempotency-Key header.`;
  if (status !== 503 && status !== 504) return cause;
  if (hasKey) return `${cause} It is safe to retry with the same Idempotency-Key.`;
  return status === 503
    ? `${cause} It is safe to retry.`
    : `${cause} The request had no Idempotency-Key header, so a retry may append the entry twice. Check the log before you retry.`;
}

/** Joins the lines of a message, and omits each command with the sentence that introduces it. */
function withoutCommands(message: string): string {
  const text = asParagraph(message.replace(/\n.*:(\n {4}.*)+/g, omitLastSentence));
  return text.replace(/\s*\n\s*/g, " ");
}

/** Returns the sentences of the first line of `advice` that come before its last sentence. */
function omitLastSentence(advice: string): string {
  return /^\n.*\.(?= [A-Z])/.exec(advice)?.[0] ?? "";
}

/** The exit codes of the commands, as HTTP has them. */
function statusOf(error: RaftError): number {
  const { exitCode, first, lastIndex, isLockLost, isClusterReplaced, requestId } = error;
  switch (exitCode) {
    case 3:
    case 4:
      return 503;
    case 5:
      return 504;
    case 7:
      return 500;
    case 8:
      if (first !== null) return 410;
      if (lastIndex !== null || isLockLost) return 412;
      // The key was used for other bytes.
      return requestId === null || isClusterReplaced ? 409 : 422;
  }
}
