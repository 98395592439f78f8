/**
 * Turns the body of `POST /log` into entries, and that of `PUT /kv/KEY` into a value. The cluster
 * stores bytes and no headers, so a request is rejected if its headers give the bytes a meaning
 * that would be lost (RFC 9110).
 */

import { MAX_ENTRIES_PER_RECORD, MAX_PAYLOADS_BYTES } from "../base/limits.ts";
import { splitLines } from "../base/lines.ts";
import { skipByteOrderMark } from "../base/os/text-file.ts";
import { decodeUtf8 } from "../client/json.ts";
import { validateEntries } from "../client/send-queue.ts";
import { Problem } from "./problem.ts";
import { type HttpExchange, SMALL_BODY_BYTES, type TransferBudget } from "./transfer-budget.ts";

/** The media types whose bodies hold one entry per line. */
const LINE_MEDIA_TYPES: ReadonlySet<string> = new Set([
  "application/x-ndjson",
  "application/ndjson",
  "application/jsonl",
]);

/** The words with which the errors describe a request. */
interface BodyWording {
  /** The start of each error, which says that the request had no effect. */
  readonly noEffect: string;
  /** The name of what the body becomes. */
  readonly item: string;
  /** The limits on the size, and the remedy. */
  readonly limits: string;
}

const APPEND: BodyWording = {
  noEffect: "Nothing was appended",
  item: "entry",
  limits:
    "One entry can be at most 2 MiB, and one request can contain at most 16,384 entries of about 2 MiB in total. Split the data into several requests.",
};
const PUT: BodyWording = {
  noEffect: "Nothing was changed",
  item: "value",
  limits:
    "A key and its value together must be smaller than 1.5 MiB. Split the value among several keys.",
};

/**
 * Reads the body of a request that puts a key. It may be empty.
 *
 * @throws {Problem} As {@link readEntries} does.
 */
export async function readValue(
  request: Request,
  exchange: HttpExchange,
  budget: TransferBudget,
): Promise<Uint8Array> {
  checkHeaders(request.headers, PUT);
  return readBody(request, exchange, budget, PUT);
}

/**
 * Reads the body of an append request and returns its entries.
 *
 * @throws {Problem} 400, 412, 413, 415 or 417 if the request cannot be stored as the client
 *   intended, or 503 if `budget` is exhausted.
 */
export async function readEntries(
  request: Request,
  exchange: HttpExchange,
  budget: TransferBudget,
): Promise<readonly Uint8Array[]> {
  const { headers } = request;
  checkHeaders(headers, APPEND);
  checkNoConditions(headers);
  const contentType = headers.get("content-type")?.toLowerCase() ?? "";
  // A comma separates the values of a repeated header.
  const mediaType = contentType.split(/[;,]/, 1)[0]!.trim();
  const hasLines = LINE_MEDIA_TYPES.has(mediaType);
  const bytes = await readBody(request, exchange, budget, APPEND);
  const body = hasLines ? skipByteOrderMark(bytes) : bytes;
  if (body === null)
    throw new Problem(
      415,
      "Nothing was appended, because the body is encoded as UTF-16, and cannot be split into lines. Convert it to UTF-8, or send 'Content-Type: application/octet-stream' to store the bytes unchanged as one entry.",
    );
  if (body.length === 0)
    throw new Problem(
      400,
      "Nothing was appended, because the request body is empty. Send the entry as the request body.",
    );
  checkCharset(contentType, body);
  const entries = hasLines ? splitEntries(body) : [body];
  try {
    validateEntries(entries);
  } catch {
    throw tooLargeProblem(APPEND);
  }
  return entries;
}

/** Rejects a header whose meaning the gateway cannot honor, such as Content-Range. */
function checkHeaders(headers: Headers, { noEffect, item }: BodyWording): void {
  const encoding = headers.get("content-encoding") ?? "";
  if (!/^(identity)?$/i.test(encoding)) {
    const detail = `${noEffect}, because the Content-Encoding "${encoding}" is not supported. Send the body uncompressed, or omit the header to store the compressed bytes as one ${item}.`;
    throw new Problem(415, detail, {}, { "accept-encoding": "identity" });
  }
  if (headers.has("content-range"))
    throw new Problem(
      400,
      `${noEffect}, because the Content-Range header is not supported. Send the complete ${item} in one request.`,
    );
  if (!/^(100-continue)?$/i.test(headers.get("expect") ?? ""))
    throw new Problem(
      417,
      `${noEffect}, because the Expect header has an unsupported value. Omit the header, or send 'Expect: 100-continue'.`,
    );
  if (/^multipart\//i.test(headers.get("content-type") ?? "")) {
    throw new Problem(
      415,
      `${noEffect}, because multipart bodies are not supported. Send the ${item} itself as the request body, for example with 'curl --data-binary @FILE'.`,
    );
  }
}

/** Rejects an append with a condition such as If-Match. */
function checkNoConditions(headers: Headers): void {
  // Evaluate the HTTP preconditions for a resource that always exists, but has neither an entity
  // tag nor a modification date.
  const isConditionUnmet =
    (headers.get("if-match") ?? "*") !== "*" ||
    headers.get("if-none-match") === "*" ||
    headers.has("if-unmodified-since");
  if (isConditionUnmet) {
    throw new Problem(
      412,
      "Nothing was appended, because the If-Match, If-None-Match and If-Unmodified-Since headers are not supported. For a conditional append, use 'POST /log?if-last=INDEX'.",
    );
  }
}

/**
 * Rejects a body whose declared charset gives a different text than UTF-8, because readers decode
 * all entries as UTF-8.
 */
function checkCharset(contentType: string, body: Uint8Array): void {
  const charset = /;\s*charset\s*=\s*"?([^";,\s]+)/.exec(contentType)?.[1] ?? "utf-8";
  if (charset === "utf-8" || charset === "utf8" || charset === "binary") return;
  if (decodeAs(charset, body) === decodeUtf8(body)) return;
  throw new Problem(
    415,
    `Nothing was appended, because the body uses the charset "${charset}", but readers decode entries as UTF-8. Convert the body to UTF-8, or send 'Content-Type: application/octet-stream' to store the bytes unchanged.`,
  );
}

/** Decodes `bytes` in the given charset. Returns undefined if the charset is unknown. */
function decodeAs(charset: string, bytes: Uint8Array): string | undefined {
  try {
    return new TextDecoder(charset as Bun.Encoding).decode(bytes);
  } catch {
    return undefined;
  }
}

/**
 * Reads the complete request body, and counts it against `budget` while it arrives. Rejects if the
 * connection closes before the body is complete.
 */
async function readBody(
  request: Request,
  exchange: HttpExchange,
  budget: TransferBudget,
  wording: BodyWording,
): Promise<Uint8Array> {
  const declared = request.headers.get("content-length");
  try {
    if (declared === null) return await readChunkedBody(request, exchange, budget, wording);
    // A repeated Content-Length header arrives as "5, 5". Bun has checked that the values are
    // equal.
    const length = Number.parseInt(declared, 10);
    if (!(length <= MAX_PAYLOADS_BYTES)) throw tooLargeProblem(wording);
    budget.reserve(exchange, length);
    // `request.bytes()` is several times as fast as reading the body as a stream.
    return await request.bytes();
  } finally {
    // The body no longer counts against the budget, because the Raft client has its own limit on
    // pending entries.
    budget.release(exchange);
  }
}

async function readChunkedBody(
  request: Request,
  exchange: HttpExchange,
  budget: TransferBudget,
  wording: BodyWording,
): Promise<Uint8Array> {
  // Copy all chunks into one buffer, because a list of a million one-byte chunks would occupy far
  // more memory than their total size.
  let buffer = new Uint8Array(0);
  let length = 0;
  for await (const chunk of request.body ?? []) {
    const end = length + chunk.length;
    if (end > MAX_PAYLOADS_BYTES) throw tooLargeProblem(wording);
    if (end > buffer.length) {
      const limit = end > SMALL_BODY_BYTES ? MAX_PAYLOADS_BYTES : SMALL_BODY_BYTES;
      const capacity = Math.min(2 * end, limit);
      budget.release(exchange);
      budget.reserve(exchange, capacity);
      const larger = new Uint8Array(capacity);
      larger.set(buffer);
      buffer = larger;
    }
    buffer.set(chunk, length);
    length = end;
  }
  return buffer.subarray(0, length);
}

function tooLargeProblem({ noEffect, limits }: BodyWording): Problem {
  return new Problem(413, `${noEffect}, because the request is too large. ${limits}`);
}

/** Splits a body into one entry per line. An empty line is an entry too, as in `raft send -`. */
function splitEntries(body: Uint8Array): readonly Uint8Array[] {
  // The rest of a body with too many lines becomes one more entry, so the request is rejected.
  const { lines, rest } = splitLines(body, MAX_ENTRIES_PER_RECORD);
  return rest.length > 0 ? [...lines, rest] : lines;
}
