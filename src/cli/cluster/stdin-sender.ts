/**
 * Implements `raft send -`, which appends each line of standard input as an entry. Lines are sent
 * in batches, and several batches are in flight at once if that cannot change their order.
 */

import { MAX_ENTRY_BYTES } from "../../base/limits.ts";
import { splitLines } from "../../base/lines.ts";
import { skipByteOrderMark, UTF8_MARK_BYTES } from "../../base/os/text-file.ts";
import { RaftError, isClusterReplaced, isRaftError } from "../../client/errors.ts";
import type { AppendResult } from "../../client/types.ts";
import { advice, formatEntryCount, labeled, shellQuote } from "../../diagnostics/format.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, type ExitCode, EXIT } from "../exit-codes.ts";
import {
  formatDuplicateWithoutIndex,
  formatAppendResult,
  formatAppendSummary,
} from "../output/entries.ts";
import type { CommandClient } from "./with-client.ts";

/**
 * The maximum number of unacknowledged batches. They belong to one client session, so the cluster
 * appends them in order even if the network reorders them.
 */
const MAX_BATCHES_IN_FLIGHT = 4;
/**
 * The maximum number of unacknowledged batches with --request-id. Each batch is then its own
 * session, so only waiting for its acknowledgment keeps the next batch after it.
 */
const MAX_BATCHES_IN_FLIGHT_WITH_ID = 1;
/** The size at which a batch is full and is sent. */
const MAX_BATCH_BYTES = 256 * 1_024;
const MAX_BATCH_ENTRIES = 2_048;
/** The number of entries that the user is advised to inspect if no line was acknowledged. */
const SUGGESTED_TAIL_ENTRIES = 20;
/** The time after Ctrl-C for which batches in flight can still be acknowledged. */
const INTERRUPT_GRACE_MS = 600;
const BUFFERING_NOTICE_DELAY_MS = 1_000;
const BUFFERING_NOTICE = `nothing has been sent yet\nWith --request-id, lines are sent only when a batch is full (${MAX_BATCH_ENTRIES} lines or ${MAX_BATCH_BYTES / 1_024} KiB) or the input ends.`;
const UTF16_PROBLEM =
  "cannot split standard input into lines, because it is encoded as UTF-16\nSave it as UTF-8, or convert it with 'iconv -f UTF-16 -t UTF-8'. To append a file unchanged as one entry, use --file.";
const SKIPPED_EXPLANATION =
  "that an earlier run already appended with this request ID. The cluster can no longer report the indexes or compare the contents with this input.";

/** The parts of a `CommandClient` that {@link StdinSender} uses. */
export type SenderClient = Pick<CommandClient, "suggestions" | "timeoutMs" | "explain"> & {
  readonly client: Pick<CommandClient["client"], "send">;
};

/**
 * Appends all lines of standard input to the log.
 *
 * With a request ID, the batch boundaries depend only on the input, and each batch has its own
 * numbered ID. Sending the same input with the same ID therefore appends each line only once.
 */
export class StdinSender {
  readonly #commandClient: SenderClient;
  readonly #args: ArgumentReader<"json" | "quiet">;
  readonly #context: CommandContext;
  readonly #requestId: string | undefined;
  /** The lines of the next batch. The cluster stores each batch as one record. */
  #batch: Uint8Array[] = [];
  #batchBytes = 0;
  /** The number and the index range of the entries that have been acknowledged so far. */
  readonly #acknowledged = { entries: 0, firstIndex: 0, lastIndex: 0 };
  /**
   * The number of lines that an earlier run appended with the same request ID, at indexes that the
   * cluster no longer knows. These lines are not counted in `#acknowledged`.
   */
  #skippedLines = 0;
  /**
   * A promise for each recent batch, which resolves when its outcome has been handled, in order.
   */
  #recentBatches: readonly Promise<void>[] = [];
  #batchesInFlight = 0;
  #batchesSent = 0;
  #linesSent = 0;
  /** The error of the first batch that failed, or null. */
  #failure: { readonly error: unknown } | null = null;
  /**
   * A controller that cancels later batches after a failure, so that the log has no gap in the
   * input.
   */
  readonly #abortController = new AbortController();
  /**
   * True if lines after the last acknowledged one may be in the log. This happens if a batch has an
   * unknown outcome, or is acknowledged after an earlier batch failed.
   */
  #isOutcomeUnknown = false;

  constructor(
    commandClient: SenderClient,
    args: ArgumentReader<"json" | "quiet">,
    context: CommandContext,
    requestId: string | undefined,
  ) {
    this.#commandClient = commandClient;
    this.#args = args;
    this.#context = context;
    this.#requestId = requestId;
  }

  /**
   * Sends the input, prints a summary, and returns the exit code.
   *
   * @throws {CommandError} If a batch fails or the input cannot be read. The message says which
   *   lines were appended.
   */
  async run(): Promise<ExitCode> {
    const { terminal, clock, signal } = this.#context;
    const startedMs = clock.monotonicMs();
    if (terminal.stdinIsTerminal)
      terminal.printMessage("Type one entry per line. Press Ctrl-D to finish.");
    signal.addEventListener("abort", () => terminal.endInput(), { once: true });
    // With a request ID, only full batches are sent before the input ends. Warn if none has been
    // sent yet, because the user may assume that the lines were sent.
    const isBuffering = () => this.#requestId !== undefined && this.#batchesSent === 0;
    const cancel = clock.after(
      BUFFERING_NOTICE_DELAY_MS,
      () => isBuffering() && terminal.printMessage(labeled("note", BUFFERING_NOTICE)),
    );
    const problem = await Promise.race([this.#sendAll(), this.#waitForInterrupt()]).finally(cancel);
    terminal.showProgress("");
    if (this.#failure !== null) throw this.#toCommandError(this.#failure.error);
    if (problem !== null)
      throw new CommandError(`${problem}\n${this.#formatProgress(false)}`, EXIT.usage);
    if (signal.aborted) {
      terminal.printMessage(
        `Interrupted. ${this.#formatProgress(this.#linesSent > this.#linesAppended)}`,
      );
      return EXIT.interrupted;
    }
    if (this.#skippedLines > 0)
      terminal.printMessage(
        `Skipped ${formatEntryCount(this.#skippedLines)} ${SKIPPED_EXPLANATION}`,
      );
    if (this.#skippedLines === 0 || this.#acknowledged.entries > 0)
      terminal.printMessage(
        formatAppendSummary(this.#acknowledged, clock.monotonicMs() - startedMs),
      );
    return 0;
  }

  get #linesAppended(): number {
    return this.#acknowledged.entries + this.#skippedLines;
  }

  /** Sends the whole input. Returns the reason if reading stopped early, or else null. */
  async #sendAll(): Promise<string | null> {
    const problem = await this.#readAll();
    await this.#sendBatch();
    await this.#recentBatches.at(-1);
    return problem;
  }

  /** True after a failure or Ctrl-C, when no more batches may be sent. */
  get #isStopped(): boolean {
    return this.#failure !== null || this.#context.signal.aborted;
  }

  /** Resolves when the grace period after Ctrl-C has passed. */
  #waitForInterrupt(): Promise<null> {
    const { clock, signal } = this.#context;
    return new Promise((resolve) => {
      const wait = (): void => void clock.after(INTERRUPT_GRACE_MS, () => resolve(null));
      if (signal.aborted) wait();
      else signal.addEventListener("abort", wait, { once: true });
    });
  }

  async #readAll(): Promise<string | null> {
    let linesRead = 0;
    let rest: Uint8Array = new Uint8Array();
    let isAtStart = true;
    try {
      for await (const chunk of this.#context.terminal.input) {
        const bytes = new Uint8Array(Buffer.concat([rest, chunk]));
        const content: Uint8Array | null = isAtStart ? skipByteOrderMark(bytes) : bytes;
        if (content === null) return UTF16_PROBLEM;
        const split = splitLines(content);
        // A byte order mark can arrive in several chunks.
        isAtStart &&= bytes.length < UTF8_MARK_BYTES && split.lines.length === 0;
        const tooLongIndex = [...split.lines, split.rest].findIndex(isTooLong);
        for (const line of tooLongIndex < 0 ? split.lines : split.lines.slice(0, tooLongIndex))
          await this.#addLine(line);
        if (tooLongIndex >= 0)
          return `input line ${linesRead + tooLongIndex + 1} exceeds the maximum entry size of ${MAX_ENTRY_BYTES} bytes`;
        if (this.#isStopped) return null;
        ({ rest } = split);
        linesRead += split.lines.length;
        // Send complete lines immediately, because the input may be slow. With a request ID, wait
        // for a full batch, because a retry must form the same batches.
        if (this.#requestId === undefined && this.#batchesInFlight < MAX_BATCHES_IN_FLIGHT)
          await this.#sendBatch();
      }
      if (rest.length > 0) await this.#addLine(rest);
    } catch (error) {
      if (this.#isStopped) return null;
      if (!(error instanceof Error && "code" in error)) throw error;
      // Drop the partial batch, because a retry that reads more input would form a longer batch
      // under the same ID.
      this.#batch = [];
      return `cannot read standard input: ${error.message}`;
    }
    return null;
  }

  async #addLine(line: Uint8Array): Promise<void> {
    const isFull =
      this.#batch.length >= MAX_BATCH_ENTRIES || this.#batchBytes + line.length > MAX_BATCH_BYTES;
    if (isFull) await this.#sendBatch();
    this.#batch.push(line);
    this.#batchBytes += line.length;
  }

  async #sendBatch(): Promise<void> {
    if (this.#batch.length === 0) return;
    const maxInFlight =
      this.#requestId === undefined ? MAX_BATCHES_IN_FLIGHT : MAX_BATCHES_IN_FLIGHT_WITH_ID;
    await this.#recentBatches.at(-maxInFlight);
    if (this.#isStopped) return;
    const entries = this.#batch;
    this.#batch = [];
    this.#batchBytes = 0;
    this.#linesSent += entries.length;
    this.#batchesInFlight += 1;
    this.#batchesSent += 1;
    const requestId = this.#requestId && `${this.#requestId}/${this.#batchesSent}`;
    const { client, timeoutMs } = this.#commandClient;
    const sent = client
      .send(entries, { timeoutMs, signal: this.#abortController.signal, requestId })
      .then(
        (result) => ({ result }),
        (error: unknown) => ({ error }),
      );
    const previousBatch = this.#recentBatches.at(-1);
    const handled = (async () => {
      await previousBatch;
      await this.#handleOutcome(await sent, entries.length);
    })();
    this.#recentBatches = [...this.#recentBatches.slice(1 - MAX_BATCHES_IN_FLIGHT), handled];
  }

  async #handleOutcome(
    outcome: { readonly result: AppendResult } | { readonly error: unknown },
    lines: number,
  ): Promise<void> {
    this.#batchesInFlight -= 1;
    if ("error" in outcome) {
      const wasAdded =
        isRaftError(outcome.error, "REQUEST_ID_EXPIRED") && outcome.error.details.wasAppended;
      if (wasAdded && this.#requestId !== undefined) return this.#skipLines(lines);
      if (mayBeAppended(outcome.error, this.#failure !== null)) this.#isOutcomeUnknown = true;
      this.#failure ??= { error: outcome.error };
      this.#abortController.abort();
      // Stop reading, so that slow input does not delay the error until the next line arrives.
      this.#context.terminal.endInput();
    } else if (this.#failure !== null) {
      this.#isOutcomeUnknown = true;
    } else {
      await this.#handleAcknowledgment(outcome.result);
    }
  }

  async #handleAcknowledgment(result: AppendResult): Promise<void> {
    const { terminal } = this.#context;
    const acknowledged = this.#acknowledged;
    if (acknowledged.entries === 0) acknowledged.firstIndex = result.index;
    acknowledged.entries += result.count;
    acknowledged.lastIndex = result.index + result.count - 1;
    const isQuiet = this.#args.isEnabled("quiet");
    if (!isQuiet)
      await terminal.writeOutput(formatAppendResult(result, this.#args.isEnabled("json")));
    if (isQuiet || !terminal.stdoutIsTerminal)
      terminal.showProgress(`Appended ${formatEntryCount(acknowledged.entries)} so far`);
  }

  async #skipLines(lines: number): Promise<void> {
    this.#skippedLines += lines;
    if (!this.#args.isEnabled("quiet"))
      await this.#context.terminal.writeOutput(
        formatDuplicateWithoutIndex(this.#args.isEnabled("json")).repeat(lines),
      );
  }

  #toCommandError(error: unknown): unknown {
    const failure = this.#commandClient.explain(error, false);
    if (!(failure instanceof CommandError)) return failure;
    const { exitCode, message, details } = failure;
    const isRejected = exitCode === EXIT.rejected;
    // Treat a rejection as an unknown outcome, because an earlier attempt may have been appended.
    // The rejection's own message explains whether that is possible.
    const progress = isClusterReplaced(error)
      ? this.#formatProgressAfterReplacement()
      : this.#formatProgress(this.#isOutcomeUnknown || isRejected, isRejected);
    const entries = this.#linesAppended;
    return new CommandError(
      `${message}\n${progress}`,
      this.#isOutcomeUnknown ? EXIT.outcomeUnknown : exitCode,
      {
        ...details,
        entries,
      },
    );
  }

  /**
   * Formats the advice after a restored or recovered cluster has replaced the old one. The new
   * cluster may lack even the lines that the old cluster acknowledged.
   */
  #formatProgressAfterReplacement(): string {
    return advice(
      `The old cluster acknowledged ${this.#linesAppended} of the input lines. The new cluster may lack any line, even an acknowledged one. Check its log before you send the input again:`,
      this.#commandClient.suggestions.command(`log -n ${SUGGESTED_TAIL_ENTRIES}`),
    );
  }

  /**
   * Describes which input lines are in the log and how to send the rest. With a request ID, an
   * earlier run may have appended lines that this run did not.
   *
   * @param isRejected - True if sending the same input again would be rejected too.
   */
  #formatProgress(isOutcomeUnknown: boolean, isRejected = false): string {
    const { entries, firstIndex, lastIndex } = this.#acknowledged;
    const { suggestions } = this.#commandClient;
    const appended =
      entries === 1
        ? `The first input line was appended at index ${firstIndex}.`
        : `The first ${entries} input lines were appended at indexes ${firstIndex} to ${lastIndex}.`;
    const done =
      this.#skippedLines > 0
        ? `The input up to line ${this.#linesAppended} was appended, by this run or an earlier one.`
        : appended;
    const hasNoProgress = entries === 0 && this.#skippedLines === 0;
    const rest = `${done} Line ${this.#linesAppended + 1} and later lines`;
    const uncertainty = hasNoProgress
      ? "No input line was acknowledged, but some may be in the log."
      : `${rest} may or may not be in the log.`;
    if (this.#requestId !== undefined && !isRejected) {
      return advice(
        `${uncertainty} To append only the missing lines, run this with the same input:`,
        suggestions.command(`send - --request-id ${shellQuote(this.#requestId)}`),
      );
    }
    if (!isOutcomeUnknown && hasNoProgress)
      return "Nothing was appended, so it is safe to send the input again.";
    if (!isOutcomeUnknown) return `${rest} were not appended, so it is safe to send them again.`;
    const from = entries === 0 ? `-n ${SUGGESTED_TAIL_ENTRIES}` : `--from ${lastIndex + 1}`;
    return advice(
      `${uncertainty} Check before you send them again:`,
      suggestions.command(`log ${from}`),
    );
  }
}

function isTooLong(line: Uint8Array): boolean {
  return line.length > MAX_ENTRY_BYTES;
}

/**
 * Reports whether a batch that failed with `error` may be in the log anyway.
 *
 * A rejected batch may be in the log if the cluster has evicted its session. The error message says
 * so, but only the first failure's message is shown, so later rejections count as unknown outcomes.
 */
function mayBeAppended(error: unknown, isAfterFailure: boolean): boolean {
  if (!(error instanceof RaftError) || error.code === "ABORTED") return false;
  return error.code === "OUTCOME_UNKNOWN" || (isAfterFailure && !error.isRetryable);
}
