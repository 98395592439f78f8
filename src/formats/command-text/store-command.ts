/** Formats a command of the key-value store. The text says what was requested, not the outcome. */

import { BinaryReader } from "../kv/binary.ts";
import { readCommand, type StoreCommand } from "../kv/commands.ts";
import { IMPORT_STEP, type ImportRequest } from "../kv/import.ts";
import { isUnbounded } from "../kv/keys.ts";
import {
  type Compare,
  COMPARE_RESULT,
  COMPARE_TARGET,
  type KeyRange,
  type PutRequest,
  type RequestOp,
  type TxnRequest,
} from "../kv/messages.ts";
import { formatExcerpt, MAX_EXCERPT_BYTES } from "./excerpt.ts";

/** The keys and values that cannot be confused with the words around them. */
const UNQUOTED = /^[^\s";][^\s;]*$/;

const OPERATORS: Readonly<Record<number, string>> = {
  [COMPARE_RESULT.equal]: "=",
  [COMPARE_RESULT.greater]: ">",
  [COMPARE_RESULT.less]: "<",
  [COMPARE_RESULT.notEqual]: "!=",
};

/**
 * Formats the result of `encodeCommand`. Returns null if this release cannot decode it.
 *
 * @param maxIntegers - The limit on the integers to decode, of which a put has four. Of a
 *   transaction with more, only the size is shown.
 */
export function formatStoreCommand(encoded: Uint8Array, maxIntegers: number): string | null {
  // The additional byte shows that a key or value has been cut.
  const reader = new BinaryReader(encoded, maxIntegers, MAX_EXCERPT_BYTES + 1);
  try {
    const command = readCommand(reader);
    const { caller } = command;
    return reader.isAtEnd ? formatDecoded(command) + formatCaller(caller) : null;
  } catch {
    return reader.hasTooManyIntegers ? `transaction of ${encoded.length} bytes` : null;
  }
}

function formatCaller(caller: StoreCommand["caller"]): string {
  if (caller === undefined) return "";
  // Only the leader's revocation of a put's lease has a caller without a name.
  return caller.name === "" ? " if it has no keys" : ` as ${formatData(Buffer.from(caller.name))}`;
}

function formatDecoded(command: StoreCommand): string {
  switch (command.type) {
    case "put":
      return formatPut(command.request);
    case "deleteRange":
      return `delete ${formatRange(command.request)}`;
    case "txn":
      return formatTxn(command.request);
    case "import":
      return formatImport(command.request);
    case "compact":
      return `compact the history before revision ${command.revision}`;
    case "grant": {
      const lease = command.id === 0n ? "a lease" : `lease ${command.id}`;
      return `grant ${lease} for ${command.ttl}s${command.noGrace ? " without a grace period" : ""}`;
    }
    case "renew":
    case "revoke":
      return `${command.type} lease ${command.id}`;
    case "expire":
      return `expire lease ${command.id} unless renewed after index ${command.renewalIndex}`;
    case "checkpoint":
      return `lease checkpoint: add ${command.elapsedMs}ms unless renewed after index ${command.sinceIndex}`;
    case "register":
      return `register etcd server ${formatData(Buffer.from(command.member.name))}`;
    case "unregister":
      return `unregister the etcd server of index ${command.registrationIndex}`;
    case "setQuota":
      return `set the store's quota to ${command.quotaBytes} bytes`;
  }
}

function formatImport({ step, sequence, revision }: ImportRequest): string {
  if (step === IMPORT_STEP.begin) return `begin an import up to revision ${revision}`;
  if (step === IMPORT_STEP.chunk) return `chunk ${sequence + 1} of an import`;
  return `${step === IMPORT_STEP.commit ? "commit" : "cancel"} an import`;
}

function formatPut({ key, value, lease, ignoreValue, ignoreLease }: PutRequest): string {
  const valueText = ignoreValue ? "keeping its value" : `= ${formatData(value)}`;
  const leaseText = ignoreLease ? " keeping its lease" : lease === 0n ? "" : ` with lease ${lease}`;
  return `put ${formatData(key)} ${valueText}${leaseText}`;
}

/** Formats the keys of a range, such as `prefix /app/`. Long keys are cut. */
export function formatRange({ key, rangeEnd }: KeyRange): string {
  const start = formatData(key);
  if (rangeEnd.length === 0) return start;
  if (isUnbounded(rangeEnd)) return isUnbounded(key) ? "all keys" : `keys from ${start}`;
  const isPrefix =
    key.length === rangeEnd.length &&
    key.length <= MAX_EXCERPT_BYTES &&
    key.every((byte, at) => rangeEnd[at] === (at === key.length - 1 ? byte + 1 : byte));
  return isPrefix ? `prefix ${start}` : `keys from ${start} before ${formatData(rangeEnd)}`;
}

function formatTxn({ compare, success, failure }: TxnRequest): string {
  // A single operation without a condition has the same effect as the operation by itself.
  if (compare.length === 0 && success.length === 1) return formatOperations(success);
  if (compare.length === 0) return `transaction: ${formatOperations(success)}`;
  const conditions = compare.map(formatCondition).join(" and ");
  // A narrow cell of the page shows only the first words, so a single operation comes first.
  if (success.length === 1 && failure.length === 0)
    return `${formatOperations(success)} if ${conditions}`;
  const otherwise = failure.length === 0 ? "" : ` else ${formatOperations(failure)}`;
  return `if ${conditions} then ${formatOperations(success)}${otherwise}`;
}

function formatOperations(operations: readonly RequestOp[]): string {
  const texts = operations.map(({ requestRange, requestPut, requestDeleteRange, requestTxn }) => {
    if (requestRange) return `get ${formatRange(requestRange)}`;
    if (requestPut) return formatPut(requestPut);
    if (requestDeleteRange) return `delete ${formatRange(requestDeleteRange)}`;
    return `(${formatTxn(requestTxn!)})`;
  });
  return texts.length === 0 ? "do nothing" : texts.join("; ");
}

function formatCondition(condition: Compare): string {
  const comparison = `(${formatRange(condition)}) ${OPERATORS[condition.result] ?? "?"}`;
  switch (condition.target) {
    case COMPARE_TARGET.version:
      return `version${comparison} ${condition.version}`;
    case COMPARE_TARGET.create:
      return `createRevision${comparison} ${condition.createRevision}`;
    case COMPARE_TARGET.mod:
      return `revision${comparison} ${condition.modRevision}`;
    case COMPARE_TARGET.value:
      return `value${comparison} ${formatData(condition.value)}`;
    case COMPARE_TARGET.lease:
      return `lease${comparison} ${condition.lease}`;
    default:
      return `unknown${comparison} ?`;
  }
}

function formatData(bytes: Uint8Array): string {
  return formatExcerpt(bytes, UNQUOTED);
}
