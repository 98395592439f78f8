/** `raft send -`: entries of any number from standard input, in order, in batches, a few under
 *  way at a time where that keeps the order. */

import { MAX_ENTRY_BYTES } from "../../base/limits.ts";
import { splitLines } from "../../base/lines.ts";
import { RaftError, isClusterReplaced, isRaftError } from "../../client/errors.ts";
import type { Receipt } from "../../client/types.ts";
import { advice, entriesText, labeled, shellQuote } from "../../diagnostics/format.ts";
import type { SettingsReader } from "../args/argument-reader.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, type ExitCode, EXIT } from "../exit-codes.ts";
import { placelessReceipt, receiptText, summaryLine } from "../output/receipts.ts";
import type { ClientSession } from "../with-client.ts";

/** Batches of one session that were sent and not yet acknowledged: they enter the log in order
 *  whatever overtakes what. */
const UNDER_WAY_MAX = 4;
/** Under an id each batch is a session of its own, and nothing but its acknowledgement says that
 *  the next one will stand behind it. */
const UNDER_WAY_NAMED_MAX = 1;
/** A batch leaves when it is this large. */
const BATCH_BYTES_MAX = 256 * 1_024;
const BATCH_ENTRIES_MAX = 2_048;
/** Where no line was acknowledged, at least this much of the log is worth a look. */
const LOOK_AT_ENTRIES = 20;
/** What is under way at Ctrl-C may take this long to be settled. */
const INTERRUPTED_MS = 600;
const SLOW_MS = 1_000;
const HELD = `nothing has been sent yet\nWith --request-id, lines are sent only when a batch is full (${BATCH_ENTRIES_MAX} lines or ${BATCH_BYTES_MAX / 1_024} KiB) or the input ends.`;
const PASSED =
  "that an earlier run already appended with this request ID. The cluster can no longer report the indexes or compare the contents with this input.";

/** What sending needs of a session. */
export type InputSession = Pick<ClientSession, "hints" | "timeoutMs" | "explain"> & {
  readonly client: Pick<ClientSession["client"], "send">;
};

/** Sends the whole input. With a request id the batches are cut by their content alone and
 *  numbered, so that the same input under the same id takes effect once. */
export class InputSending {
  readonly #session: InputSession;
  readonly #args: SettingsReader;
  readonly #context: CommandContext;
  readonly #requestId: string | undefined;
  /** What goes together into one record. */
  #batch: Uint8Array[] = [];
  #batchBytes = 0;
  /** Acknowledged so far. */
  readonly #tally = { entries: 0, firstIndex: 0, lastIndex: 0 };
  /** Lines that were added under the id before, nobody knows where: they are not in the tally. */
  #passed = 0;
  /** Of the last batches: each is settled behind the one before it. */
  #settled: readonly Promise<void>[] = [];
  #underWay = 0;
  #batches = 0;
  #linesSent = 0;
  /** Of the first batch that was not acknowledged. */
  #failure: { readonly error: unknown } | null = null;
  /** Ends what is under way behind a failure: the log is not to hold the input with a gap. */
  readonly #rest = new AbortController();
  /** Nobody knows of the failed batch or of one behind it, or one behind it was acknowledged. */
  #isUnknown = false;

  constructor(
    session: InputSession,
    args: SettingsReader,
    context: CommandContext,
    requestId: string | undefined,
  ) {
    this.#session = session;
    this.#args = args;
    this.#context = context;
    this.#requestId = requestId;
  }

  async run(): Promise<ExitCode> {
    const { terminal, clock, signal } = this.#context;
    const startedMs = clock.monotonicMs();
    if (terminal.inputIsTerminal) terminal.say("Type one entry per line. Press Ctrl-D to finish.");
    signal.addEventListener("abort", () => terminal.endInput(), { once: true });
    // Whoever writes slowly would take for sent what waits here.
    const isHeld = () => this.#requestId !== undefined && this.#batches === 0;
    const cancel = clock.after(SLOW_MS, () => isHeld() && terminal.say(labeled("note", HELD)));
    const problem = await Promise.race([this.#sendAll(), this.#interrupted()]).finally(cancel);
    terminal.progress("");
    if (this.#failure !== null) throw this.#explain(this.#failure.error);
    if (problem !== null) throw new CommandError(`${problem}\n${this.#account(false)}`, 2);
    if (signal.aborted) {
      terminal.say(`Interrupted. ${this.#account(this.#linesSent > this.#linesDone)}`);
      return 130;
    }
    if (this.#passed > 0) terminal.say(`Skipped ${entriesText(this.#passed)} ${PASSED}`);
    if (this.#passed === 0 || this.#tally.entries > 0)
      terminal.say(summaryLine(this.#tally, clock.monotonicMs() - startedMs));
    return 0;
  }

  get #linesDone(): number {
    return this.#tally.entries + this.#passed;
  }

  /** Why the input was not taken to its end; null: it was. */
  async #sendAll(): Promise<string | null> {
    const problem = await this.#readAll();
    await this.#sendBatch();
    await this.#settled.at(-1);
    return problem;
  }

  /** Nothing more is sent after a failure or Ctrl-C. */
  get #isOver(): boolean {
    return this.#failure !== null || this.#context.signal.aborted;
  }

  /** Resolves when Ctrl-C was pressed and patience is over. */
  #interrupted(): Promise<null> {
    const { clock, signal } = this.#context;
    return new Promise((resolve) => {
      const wait = (): void => void clock.after(INTERRUPTED_MS, () => resolve(null));
      if (signal.aborted) wait();
      else signal.addEventListener("abort", wait, { once: true });
    });
  }

  async #readAll(): Promise<string | null> {
    let read = 0;
    let rest: Uint8Array = new Uint8Array();
    try {
      for await (const chunk of this.#context.terminal.input) {
        const split = splitLines(new Uint8Array(Buffer.concat([rest, chunk])));
        const long = [...split.lines, split.rest].findIndex(isTooLong);
        for (const line of long < 0 ? split.lines : split.lines.slice(0, long))
          await this.#add(line);
        if (long >= 0)
          return `input line ${read + long + 1} exceeds the maximum entry size of ${MAX_ENTRY_BYTES} bytes`;
        if (this.#isOver) return null;
        ({ rest } = split);
        read += split.lines.length;
        // What a slow writer has finished goes at once, unless the cuts must be the same next time.
        if (this.#requestId === undefined && this.#underWay < UNDER_WAY_MAX)
          await this.#sendBatch();
      }
      if (rest.length > 0) await this.#add(rest);
    } catch (error) {
      if (this.#isOver) return null;
      if (!(error instanceof Error && "code" in error)) throw error;
      // Another time the same batch is a longer one.
      this.#batch = [];
      return `cannot read standard input: ${error.message}`;
    }
    return null;
  }

  async #add(line: Uint8Array): Promise<void> {
    const isFull =
      this.#batch.length >= BATCH_ENTRIES_MAX || this.#batchBytes + line.length > BATCH_BYTES_MAX;
    if (isFull) await this.#sendBatch();
    this.#batch.push(line);
    this.#batchBytes += line.length;
  }

  async #sendBatch(): Promise<void> {
    if (this.#batch.length === 0) return;
    const most = this.#requestId === undefined ? UNDER_WAY_MAX : UNDER_WAY_NAMED_MAX;
    await this.#settled.at(-most);
    if (this.#isOver) return;
    const entries = this.#batch;
    this.#batch = [];
    this.#batchBytes = 0;
    this.#linesSent += entries.length;
    this.#underWay += 1;
    this.#batches += 1;
    const requestId = this.#requestId && `${this.#requestId}/${this.#batches}`;
    const { client, timeoutMs } = this.#session;
    const sent = client.send(entries, { timeoutMs, signal: this.#rest.signal, requestId }).then(
      (receipt) => ({ receipt }),
      (error: unknown) => ({ error }),
    );
    const before = this.#settled.at(-1);
    const settled = (async () => {
      await before;
      await this.#settle(await sent, entries.length);
    })();
    this.#settled = [...this.#settled.slice(1 - UNDER_WAY_MAX), settled];
  }

  async #settle(
    outcome: { readonly receipt: Receipt } | { readonly error: unknown },
    lines: number,
  ): Promise<void> {
    this.#underWay -= 1;
    if ("error" in outcome) {
      const wasAdded =
        isRaftError(outcome.error, "REQUEST_ID_EXPIRED") && outcome.error.details.wasAppended;
      if (wasAdded && this.#requestId !== undefined) return this.#passOver(lines);
      if (mayBeThere(outcome.error, this.#failure !== null)) this.#isUnknown = true;
      this.#failure ??= { error: outcome.error };
      this.#rest.abort();
      // A slow writer must not delay the error until its next line.
      this.#context.terminal.endInput();
    } else if (this.#failure !== null) {
      this.#isUnknown = true;
    } else {
      await this.#take(outcome.receipt);
    }
  }

  async #take(receipt: Receipt): Promise<void> {
    const { terminal } = this.#context;
    const tally = this.#tally;
    if (tally.entries === 0) tally.firstIndex = receipt.index;
    tally.entries += receipt.count;
    tally.lastIndex = receipt.index + receipt.count - 1;
    const isQuiet = this.#args.on("quiet");
    if (!isQuiet) await terminal.out(receiptText(receipt, this.#args.on("json")));
    if (isQuiet || !terminal.outIsTerminal)
      terminal.progress(`Appended ${entriesText(tally.entries)} so far`);
  }

  async #passOver(lines: number): Promise<void> {
    this.#passed += lines;
    if (!this.#args.on("quiet"))
      await this.#context.terminal.out(placelessReceipt(this.#args.on("json")).repeat(lines));
  }

  #explain(error: unknown): unknown {
    const failure = this.#session.explain(error, false);
    if (!(failure instanceof CommandError)) return failure;
    const { exitCode, message, details } = failure;
    const isRejected = exitCode === EXIT.rejected;
    // A refusal says itself what may be there of an earlier copy.
    const account = isClusterReplaced(error)
      ? this.#accountAfterReplacement()
      : this.#account(this.#isUnknown || isRejected, isRejected);
    const entries = this.#linesDone;
    return new CommandError(
      `${message}\n${account}`,
      this.#isUnknown ? EXIT.outcomeUnknown : exitCode,
      {
        ...details,
        entries,
      },
    );
  }

  /** The new cluster may lack even the lines that the old one acknowledged. */
  #accountAfterReplacement(): string {
    return advice(
      `The old cluster acknowledged ${this.#linesDone} of the input lines. The new cluster may lack any line, even an acknowledged one. Check its log before you send the input again:`,
      this.#session.hints.command(`log -n ${LOOK_AT_ENTRIES}`),
    );
  }

  /** What is in the log, what became of the rest of the input, and how to go on. Under an id an
   *  earlier command may have added what this one did not. `isRefused`: it would be so again. */
  #account(isUnknown: boolean, isRefused = false): string {
    const { entries, firstIndex, lastIndex } = this.#tally;
    const { hints } = this.#session;
    const appended =
      entries === 1
        ? `The first input line was appended at index ${firstIndex}.`
        : `The first ${entries} input lines were appended at indexes ${firstIndex} to ${lastIndex}.`;
    const done =
      this.#passed > 0
        ? `The input up to line ${this.#linesDone} was appended, by this run or an earlier one.`
        : appended;
    const isAllInput = entries === 0 && this.#passed === 0;
    const rest = `${done} Line ${this.#linesDone + 1} and later lines`;
    const inDoubt = isAllInput
      ? "No input line was acknowledged, but some may be in the log."
      : `${rest} may or may not be in the log.`;
    if (this.#requestId !== undefined && !isRefused) {
      return advice(
        `${inDoubt} To append only the missing lines, run this with the same input:`,
        hints.command(`send - --request-id ${shellQuote(this.#requestId)}`),
      );
    }
    if (!isUnknown && isAllInput)
      return "Nothing was appended, so it is safe to send the input again.";
    if (!isUnknown) return `${rest} were not appended, so it is safe to send them again.`;
    const from = entries === 0 ? `-n ${LOOK_AT_ENTRIES}` : `--from ${lastIndex + 1}`;
    return advice(`${inDoubt} Check before you send them again:`, hints.command(`log ${from}`));
  }
}

function isTooLong(line: Uint8Array): boolean {
  return line.length > MAX_ENTRY_BYTES;
}

/** What was refused for good may be there as well, when the cluster has forgotten it. Its message
 *  says so, but is not shown for what stood `behind` a failure. */
function mayBeThere(error: unknown, behind: boolean): boolean {
  return (
    error instanceof RaftError &&
    (error.code === "OUTCOME_UNKNOWN" || (behind && !error.isRetryable))
  );
}
