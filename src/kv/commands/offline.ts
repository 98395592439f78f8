/** Implements `raft kv get` and `raft kv list` with `--offline`. */

import { formatList } from "../../base/lists.ts";
import { capitalize } from "../../base/text.ts";
import { toEntry, toKeyRange, toListQuery, toRangeQuery } from "../../client/kv/conversions.ts";
import { readListPages } from "../../client/kv/list-pages.ts";
import type { KvEntry, KvPage } from "../../client/kv/types.ts";
import { advice, formatDayAndTime, labeled, lines, shellQuote } from "../../diagnostics/format.ts";
import { UnusableEntryError } from "../replica/errors.ts";
import type { Store } from "../store/store.ts";
import { CorruptionError } from "../../base/os/disk.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import { EMPTY_RANGE } from "../../formats/kv/commands.ts";
import type { RangeRequest, RangeResponse, Revision } from "../../formats/kv/messages.ts";
import type { StoreQuery, StoreReply } from "../../formats/kv/queries.ts";
import { incompleteReasonOf } from "../../formats/store-log.ts";
import { findUnfinishedRun } from "../offline/completeness.ts";
import {
  type Deletion,
  findDeletion,
  loadRevision,
  loadStore,
  type LogSteps,
  mergeIntervals,
  type RevisionInterval,
} from "../offline/offline-store.ts";
import type { OfflineLog } from "../../storage/offline/offline-log.ts";
import type { CommandContext } from "../../cli/command.ts";
import { CommandError, EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import { type OfflineSource, openOfflineLog, runLogSteps } from "../../cli/host/offline-log.ts";
import { formatUnfinishedRun } from "./log-defects.ts";
import { keyNotFoundError } from "./failures.ts";
import { printKeys, printValue } from "./io.ts";
import { formatRangeOptions, type KvArguments, type ReadArguments } from "./request.ts";

/**
 * The latest evidence of a key that no longer exists: its deletion, or the end of an earlier
 * stretch of a backup, if the deletion lies between two stretches.
 */
type LastTrace = { readonly deleted: Deletion } | { readonly lastSeenRevision: Revision };

/** Prints a key, or the keys with a prefix, from the backup or the stopped node of --offline. */
export async function getKeysOffline(
  request: ReadArguments,
  args: KvArguments,
  context: CommandContext,
): Promise<ExitCode> {
  args.throwIfInvalid();
  const path = args.text("offline")!;
  const source = openOfflineLog(path, context);
  const { revision = null, start, end } = request;
  const query = request.isPrefix
    ? toListQuery({ prefix: request.key }, request)
    : toRangeQuery(toKeyRange(request.key), 0, 1);
  const range = { ...EMPTY_RANGE, key: query.key, rangeEnd: query.rangeEnd };
  const command = (at: Revision): string => formatCommand(request, path, at, context.executable);
  const load = revision === null ? loadLatest(source, command) : loadEarlier(source, revision);
  const result = await runLogSteps(load, "Loading the store", source, context).then(
    (store) => readKeys(store, { ...query, revision: revision ?? store.revision }, context),
    (error: unknown) => {
      throw error instanceof UnusableEntryError ? unusableError(error, path, context) : error;
    },
  );
  const unfinished = findUnfinishedRun(source.log, openOfflineDisk(source.directory));
  if (unfinished !== null && revision === null)
    context.terminal.printMessage(labeled("warning", formatUnfinishedRun(unfinished)));
  if (result.first === null) {
    const search = findLastTrace(source, range, revision ?? Infinity);
    const trace = await runLogSteps(search, "Searching for a deletion", source, context);
    if (!request.isPrefix) throw deletedKeyError(request, trace, command);
    if (trace !== null) {
      const scope = start === undefined && end === undefined ? "with this prefix" : "in this range";
      const hint = formatTrace(`the last key ${scope}`, trace, command);
      context.terminal.printMessage(labeled("note", `no key was found\n${hint}`));
    }
  }
  if (!request.isPrefix) return printValue(request, result.first!, context);
  return printKeys(request, result.pages, context);
}

/**
 * Returns the first key of a range, and the pages of all its keys. An empty result does not refer
 * to the store, because the search for a deletion then needs the memory for another one.
 */
function readKeys(
  store: Store,
  query: StoreQuery<"range">,
  { clock }: CommandContext,
): { readonly first: KvEntry | null; readonly pages: AsyncIterable<KvPage> | readonly KvPage[] } {
  const { revision } = query;
  const readPage = (page: StoreQuery<"range">) => store.readPage(page) as StoreReply<"range">;
  const [first] = readPage({ ...query, limit: 1 }).kvs;
  if (first === undefined) return { first: null, pages: [{ revision, entries: [], count: 0 }] };
  const pages = readListPages(query, async (next) => {
    // Let Ctrl-C end the command, because a write to a file completes without yielding.
    await new Promise<void>((resolve) => clock.defer(resolve));
    return readPage(next);
  });
  return { first: toEntry(first), pages };
}

/** Returns the unbroken logs that may hold earlier revisions, newest first. */
function historyOf({ log }: OfflineSource): readonly OfflineLog[] {
  const logs: OfflineLog[] = [];
  for (let stretch: OfflineLog | null = log; stretch !== null; stretch = stretch.earlier())
    logs.push(stretch);
  return logs;
}

/** Loads the store as of the end of the log. */
function* loadLatest(
  source: OfflineSource,
  command: (revision: Revision) => string,
): LogSteps<Store> {
  const { log, directory } = source;
  if (log.corruption !== null) throw log.corruption;
  const store = yield* loadStore(log);
  if (store === null) {
    const held = yield* searchHistory(source, Number.MAX_SAFE_INTEGER);
    const last = Array.isArray(held) ? held.at(-1) : undefined;
    const unfinished = findUnfinishedRun(log, openOfflineDisk(directory));
    if (unfinished?.type === "interrupted" && last !== undefined)
      throw new CommandError(
        advice(
          `${formatUnfinishedRun(unfinished)}\nRun the backup again. To read the newest revision that it has:`,
          command(last.to),
        ),
        EXIT.corrupt,
      );
    checkComplete(source);
  }
  return store!;
}

/** Loads a store that has `revision`, or explains which revisions the source holds. */
function* loadEarlier(source: OfflineSource, revision: Revision): LogSteps<Store> {
  const held = yield* searchHistory(source, revision);
  if (!Array.isArray(held)) return held;
  const { log, directory } = source;
  if (log.corruption !== null) throw log.corruption;
  if (held.length === 0) checkComplete(source);
  const isFuture = revision > (held.at(-1)?.to ?? 0);
  const names = held.map(({ from, to }) => (from === to ? `${from}` : `${from} to ${to}`));
  const isSingle = held.length === 1 && held[0]!.from === held[0]!.to;
  const contents = `holds only ${isSingle ? "revision" : "revisions"} ${formatList(names)}`;
  throw new CommandError(
    lines(
      `cannot read at revision ${revision}: ${directory} ${contents}`,
      `Choose a revision that it holds, or read ${isFuture ? "a newer" : "an older"} backup.`,
    ),
    EXIT.rejected,
    { code: isFuture ? "FUTURE_REVISION" : "COMPACTED", heldRevisions: held },
  );
}

/** Returns a store that has `revision`, or else all revisions that the source holds. */
function* searchHistory(
  source: OfflineSource,
  revision: Revision,
): LogSteps<Store | RevisionInterval[]> {
  const held: RevisionInterval[] = [];
  for (const log of historyOf(source)) {
    const loaded = yield* loadRevision(log, revision);
    if (loaded.type === "found") return loaded.store;
    held.push(...loaded.held);
  }
  return mergeIntervals(held);
}

function* findLastTrace(
  source: OfflineSource,
  range: RangeRequest,
  maxRevision: Revision,
): LogSteps<LastTrace | null> {
  try {
    for (const log of historyOf(source)) {
      const lastSeenRevision = log === source.log ? null : yield* findAtEnd(log, range);
      if (lastSeenRevision !== null && lastSeenRevision < maxRevision) return { lastSeenRevision };
      const deleted = yield* findDeletion(log, range, maxRevision);
      if (deleted !== null) return { deleted };
    }
  } catch (error) {
    // The read itself has succeeded, so corruption in older files costs only the hint.
    if (!(error instanceof CorruptionError || error instanceof UnusableEntryError)) throw error;
  }
  return null;
}

/** Returns the last revision of a log if the range has a key at that revision, or else null. */
function* findAtEnd(log: OfflineLog, range: RangeRequest): LogSteps<Revision | null> {
  const store = yield* loadStore(log);
  if (store === null) return null;
  const { kvs } = store.range({ ...range, keysOnly: true, limit: 1 }) as RangeResponse;
  return kvs.length === 0 ? null : store.revision;
}

/** Throws an error with exit code 7 if the log lacks a part of the store. */
function checkComplete({ log, directory }: OfflineSource): void {
  const reason = incompleteReasonOf(log.storeState(), log.firstIndex);
  if (reason === null) return;
  throw new CommandError(
    `the key-value store is incomplete in ${directory}: ${reason}\nIf you deleted the oldest backup files, put them back. Otherwise, read another backup or another node's data.`,
    EXIT.corrupt,
  );
}

function unusableError(
  { message }: UnusableEntryError,
  path: string,
  { executable }: CommandContext,
): CommandError {
  const nextStep = advice(
    "Revisions before that entry can still be read with --revision. For other remedies, run:",
    `${executable} verify ${shellQuote(path)}`,
  );
  return new CommandError(`${message}\n${nextStep}`, EXIT.corrupt);
}

function deletedKeyError(
  request: ReadArguments,
  trace: LastTrace | null,
  command: (revision: Revision) => string,
): CommandError {
  const error = keyNotFoundError(request);
  if (trace === null) return error;
  const message = `${error.message}\n${formatTrace("it", trace, command)}`;
  return new CommandError(message, error.exitCode, { ...error.details, ...trace });
}

function formatTrace(
  subject: string,
  trace: LastTrace,
  command: (revision: Revision) => string,
): string {
  if ("lastSeenRevision" in trace)
    return advice(
      `${capitalize(subject)} still existed at revision ${trace.lastSeenRevision}, and was deleted at a later revision that the backup does not hold. To read the last revision that has it:`,
      command(trace.lastSeenRevision),
    );
  const { revision, timeMs } = trace.deleted;
  const time = timeMs === null ? "" : `, on ${formatDayAndTime(timeMs)}`;
  return advice(
    `${capitalize(subject)} was deleted at revision ${revision}${time}. To read the revision before that:`,
    command(revision - 1),
  );
}

/** Returns the command that makes the same request at another revision. */
function formatCommand(
  request: ReadArguments,
  path: string,
  revision: Revision,
  executable: string,
): string {
  const { key, isPrefix, keysOnly, format } = request;
  const output = `${keysOnly ? " --keys-only" : ""}${format === "text" ? "" : ` --${format}`}`;
  const options = `--offline ${shellQuote(path)} --revision ${revision}${formatRangeOptions(request)}${output}`;
  const argument = key === "" ? "" : `${key.startsWith("-") ? " --" : ""} ${shellQuote(key)}`;
  return `${executable} kv ${isPrefix ? "list" : "get"} ${options}${argument}`;
}
