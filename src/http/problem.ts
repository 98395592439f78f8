/** Answers that are no success. They are `application/problem+json` (RFC 9457), so that nobody
 *  takes a proxy's 503 for one of these. */

import { failureJson } from "../client/json.ts";
import { parseRequestId } from "../client/session.ts";
import { RaftError } from "../client/types.ts";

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
  if (!(error instanceof RaftError)) return new Problem(500, `a bug in raft: ${String(error)}`);
  const { requestId } = error;
  const fields = {
    ...failureJson(error),
    ...(requestId !== null && !isGeneratedId(requestId) && { requestId }),
  };
  return new Problem(statusOf(error), detailOf(error), fields);
}

/**
 * Reports whether `requestId` has the form of the IDs that the client generates. The gateway
 * neither returns nor accepts them: all requests without a key share one session, so a retry under
 * such an ID would wait for the earlier requests of other senders, which may never be retried.
 */
export function isGeneratedId(requestId: string): boolean {
  return parseRequestId(requestId).bornAt !== 0;
}

/** Replaces the advice for the command line with advice for an HTTP client. */
function detailOf({ what, first, exitCode, requestId, isClusterReplaced }: RaftError): string {
  if (first !== null) return `entries before ${first} were let go: from=${first}`;
  if (isClusterReplaced)
    return `${what}. This gateway never switches clusters. To use the new one, restart raft http, or use the gateway of one of its nodes`;
  if (exitCode !== 5) return what;
  return requestId === null || isGeneratedId(requestId)
    ? `${what}. The request had no Idempotency-Key, so sending it again may add it twice`
    : `${what}. Send it again with the same Idempotency-Key`;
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
