/**
 * Converts errors to HTTP responses. Their body is `application/problem+json` (RFC 9457), so that a
 * client can distinguish the gateway's errors from those of a proxy.
 */

import {
  RaftError,
  isClusterReplaced,
  isRaftError,
  statusOfError,
  type RaftErrorCode,
} from "../client/errors.ts";
import { failureJson, keyValueJson } from "../client/json.ts";
import { parseRequestId } from "../client/request-id.ts";
import { asParagraph, lines } from "../diagnostics/format.ts";
import { SEE_QUOTA_ADVICE } from "../diagnostics/store-size.ts";
import { formatEntityTag } from "./responses.ts";

/** The value of the Retry-After header in 429 and 503 responses, in seconds. */
const RETRY_AFTER_S = "1";

/** The HTTP status for each error code of the library. */
const STATUS_BY_ERROR_CODE: Readonly<Record<RaftErrorCode, number>> = {
  UNREACHABLE: 503,
  SOCKET_FAILED: 503,
  NO_LEADER: 503,
  NOT_BOOTSTRAPPED: 503,
  NO_RESPONSE: 503,
  BUSY: 503,
  DISK_FULL: 503,
  QUEUE_FULL: 503,
  OUT_OF_ORDER: 503,
  CONCURRENT_CHANGE: 503,
  TRANSFER_FAILED: 503,
  JOIN_INCOMPLETE: 503,
  STORE_UNAVAILABLE: 503,
  LOCK_BUSY: 503,
  CLOSED: 503,
  ABORTED: 503,
  OUTCOME_UNKNOWN: 504,
  CORRUPT_LOG: 500,
  CORRUPT_RESPONSE: 500,
  INVALID_ARGUMENT: 400,
  LOOKUP_FAILED: 500,
  TRIMMED: 410,
  LAST_INDEX_MISMATCH: 412,
  CONDITION_FAILED: 412,
  REQUEST_ID_REUSED: 422,
  REQUEST_ID_EXPIRED: 409,
  LEASE_LOST: 412,
  LEASE_NOT_FOUND: 409,
  NOT_A_MEMBER: 409,
  MEMBER_EXISTS: 409,
  AMBIGUOUS_CLUSTER: 409,
  CLUSTER_REPLACED: 409,
  BACKUP_MISMATCH: 409,
  APPLY_FAILED: 409,
  SNAPSHOT_UNUSABLE: 409,
  TRIM_BLOCKED: 409,
  TOO_LARGE: 413,
  STORE_FULL: 409,
  COMPACTED: 410,
  FUTURE_REVISION: 409,
  CLIENT_TOO_OLD: 409,
  PERMISSION_DENIED: 403,
  REJECTED: 409,
};

/** An HTTP error. A route handler throws it, and the gateway sends it as the response. */
export class Problem extends Error {
  override readonly name = "Problem";
  /** The HTTP status code. */
  readonly status: number;
  /** The fields that the JSON body contains in addition to `status` and `detail`. */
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

  /** The response body, as one line of JSON with a final newline. */
  get json(): string {
    return `${JSON.stringify({ status: this.status, detail: this.message, ...this.fields })}\n`;
  }

  /** Builds the HTTP response. Adds a Retry-After header if the status is 429 or 503. */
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

/**
 * Converts any error to the HTTP error that the client receives. An error that is neither a
 * `Problem` nor a `RaftError` is a bug, and gets the status 500.
 */
export function toProblem(error: unknown): Problem {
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
  return new Problem(STATUS_BY_ERROR_CODE[error.code], formatDetail(error), fields);
}

/** Converts an error as {@link toProblem} does, with the advice and fields for the store. */
export function toStoreProblem(error: unknown): Problem {
  if (!(error instanceof RaftError) || isClusterReplaced(error)) return toProblem(error);
  const problem = (advice: string, fields = {}, headers = {}): Problem =>
    new Problem(
      STATUS_BY_ERROR_CODE[error.code],
      `${formatCause(error)} ${advice}`,
      fields,
      headers,
    );
  switch (error.code) {
    case "OUTCOME_UNKNOWN":
      return problem(
        "The write is applied at most once, possibly later. Read the key before you retry, or make the write conditional.",
      );
    case "CONDITION_FAILED": {
      const { current } = error.details;
      const headers = current === null ? {} : { etag: formatEntityTag(current.revision) };
      return problem(
        "Nothing was changed.",
        { current: current && keyValueJson(current) },
        headers,
      );
    }
    case "LEASE_LOST":
      return problem("Nothing was changed. Stop the work under this lock.", { lockLost: true });
    case "COMPACTED":
    case "FUTURE_REVISION":
      return problem("Read the current keys, and continue from their revision.", error.details);
    case "STORE_FULL":
      return problem(`Nothing was changed. ${SEE_QUOTA_ADVICE}`);
    case "TOO_LARGE":
      return problem("Nothing was changed. Split the value among several keys.");
    default:
      return toProblem(error);
  }
}

/**
 * Reports whether `requestId` has the form of the IDs that the Raft client generates.
 *
 * The gateway neither returns nor accepts such IDs. All requests without an Idempotency-Key share
 * one session. A retry under a generated ID would therefore wait for the earlier requests of other
 * HTTP clients, which may never be retried.
 */
export function isGeneratedId(requestId: string): boolean {
  return parseRequestId(requestId).sessionStartIndex !== 0;
}

/** Describes the failure with advice for an HTTP client in place of the library's advice. */
function formatDetail(error: RaftError): string {
  if (error.code === "TRIMMED") {
    const firstIndex = error.details.firstIndex;
    return `The requested entries are no longer available, because entries before index ${firstIndex} have been trimmed. To read from the oldest available entry, use 'GET /log?from=${firstIndex}'.`;
  }
  if (error.code === "LAST_INDEX_MISMATCH") {
    const { lastIndex } = error.details;
    const actual =
      lastIndex === 0
        ? "No client has appended an entry yet"
        : `The last entry from a client is at index ${lastIndex}`;
    return `Nothing was appended, because the if-last condition does not hold. ${actual}.`;
  }
  const cause = formatCause(error);
  const { requestId } = error;
  const hasKey = requestId !== null && !isGeneratedId(requestId);
  if (isClusterReplaced(error))
    return `${cause} A running HTTP gateway never switches to another cluster. To use the new cluster, check what its log contains, and then restart 'raft http' or use the gateway of one of the new cluster's nodes.`;
  if (error.code === "REQUEST_ID_REUSED")
    return `${cause} Over HTTP, the request ID is the Idempotency-Key header.`;
  // `CLOSED` means that this gateway is shutting down, so a later request may succeed.
  const isRetryable = error.isRetryable || error.code === "CLOSED";
  if (!isRetryable && error.code !== "OUTCOME_UNKNOWN") return cause;
  if (hasKey) return `${cause} It is safe to retry with the same Idempotency-Key.`;
  return isRetryable
    ? `${cause} It is safe to retry.`
    : `${cause} The request had no Idempotency-Key header, so a retry may append the entry twice. Check the log before you retry.`;
}

/** Formats what failed and why as a single line. */
function formatCause(error: RaftError): string {
  // The further lines of a diagnosis are for the operator, and may contain shell commands.
  const diagnosis = statusOfError(error) === null ? null : error.hint?.split("\n")[0];
  const lacksKey =
    isRaftError(error, "UNREACHABLE") &&
    error.details.diagnostics.some(
      (each) => each.type === "key mismatch" && each.cause !== "no remote key",
    );
  return lines(
    asParagraph(error.summary),
    diagnosis ?? false,
    lacksKey &&
      "A node of that name uses a cluster key that this gateway lacks. Give the gateway a client key.",
  ).replace(/\s*\n\s*/g, " ");
}
