/** Answers that are no success. They are `application/problem+json` (RFC 9457), so that nobody
 *  takes a proxy's 503 for one of these. */

import { failureJson } from "../client/json.ts";
import { RaftError } from "../client/types.ts";

/** Whoever was told to come back later does so after this, seconds. */
const RETRY_AFTER_S = "1";

/** Thrown where a request cannot be met, and given as its answer. */
export class Problem extends Error {
  override readonly name = "Problem";
  readonly status: number;
  /** Beside the sentence, which says what happened this time. */
  readonly fields: Readonly<Record<string, unknown>>;

  constructor(status: number, detail: string, fields: Readonly<Record<string, unknown>> = {}) {
    super(detail);
    this.status = status;
    this.fields = fields;
  }

  /** One line of JSON. */
  get json(): string {
    return `${JSON.stringify({ status: this.status, detail: this.message, ...this.fields })}\n`;
  }

  response(): Response {
    const headers = new Headers({ "content-type": "application/problem+json" });
    if (this.status === 429 || this.status === 503) headers.set("retry-after", RETRY_AFTER_S);
    return new Response(this.json, { status: this.status, headers });
  }
}

/** What to answer to whoever asked for what failed so. */
export function problemOf(error: unknown): Problem {
  if (error instanceof Problem) return error;
  if (!(error instanceof RaftError)) return new Problem(500, `a bug in raft: ${String(error)}`);
  const { first, requestId } = error;
  // The sentence of the commands ends with one of them.
  const what = first === null ? error.what : `entries before ${first} were let go: from=${first}`;
  const fields = { ...failureJson(error), ...(requestId !== null && { requestId }) };
  return new Problem(statusOf(error), what, fields);
}

/** The exit codes of the commands, as HTTP has them. */
function statusOf({ exitCode, first, lastIndex, isLockLost, requestId }: RaftError): number {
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
      return requestId === null ? 409 : 422;
  }
}
