/**
 * Tests `raft send -`, which appends the lines of standard input in order, with a few batches in
 * flight. After a failure, the command must report exactly which lines are in the log.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import { StdinSender, type SenderClient } from "../../../../src/cli/cluster/stdin-sender.ts";
import type { CommandContext } from "../../../../src/cli/command.ts";
import { CommandError, exitCodeOf } from "../../../../src/cli/exit-codes.ts";
import { RaftError } from "../../../../src/client/errors.ts";
import { outcomeUnknownError } from "../../../../src/client/failures.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { suggestions, APPEND_RESULT } from "../../../support/cli/sample-data.ts";

const sendInput = (...args: ConstructorParameters<typeof StdinSender>): Promise<number> =>
  new StdinSender(...args).run();

const QUIET = new ArgumentReader({ quiet: true }, {});

interface SentBatch {
  readonly entries: readonly string[];
  readonly requestId: string | undefined;
}

/**
 * Creates a session whose client appends to an in-memory log.
 *
 * A batch with a request ID has its own client session, so the cluster does not order such batches.
 * To expose that, the fake appends the later of two concurrent batches first.
 *
 * @param failing - The number of the batch, counted from 1, that fails with `failure`.
 */
function fakeSession(failing = 0, failure: RaftError | null = null) {
  const sent: SentBatch[] = [];
  const log: string[] = [];
  let inFlight = 0;
  let maxInFlight = 0;
  const session: SenderClient = {
    suggestions,
    timeoutMs: 5_000,
    explain: (error, isAdvised = true) =>
      error instanceof RaftError
        ? new CommandError(isAdvised ? error.message : error.summary, exitCodeOf(error))
        : error,
    client: {
      async send(entries, options = {}) {
        const list = Array.isArray(entries) ? entries : [entries];
        const texts = list.map((entry) => Buffer.from(entry).toString());
        sent.push({ entries: texts, requestId: options.requestId });
        const batchNumber = sent.length;
        inFlight += 1;
        maxInFlight = Math.max(maxInFlight, inFlight);
        if (options.requestId !== undefined) await sleep(20 / batchNumber);
        const first = log.push(...texts) - texts.length + 1;
        await sleep(2);
        inFlight -= 1;
        if (batchNumber === failing && failure !== null) throw failure;
        return { ...APPEND_RESULT, index: first, count: list.length };
      },
    },
  };
  return { session, sent, log, maxInFlight: () => maxInFlight };
}

/** Creates a command context whose standard input delivers the chunks of `input`. */
function contextOf(
  input: Iterable<string | Uint8Array | Promise<string>>,
  signal = new AbortController().signal,
) {
  const output: string[] = [];
  const messages: string[] = [];
  async function* chunks() {
    for (const text of input) yield Buffer.from(await text);
  }
  const base = fakeCommandContext(fakeHost(), [], messages);
  const context: CommandContext = {
    ...base,
    signal,
    terminal: {
      ...base.terminal,
      writeOutput: async (text) => void output.push(text.toString()),
      input: chunks(),
    },
  };
  return { context, output, messages };
}

/** 10,000 numbered input lines. Every third line ends with CRLF, as on Windows. */
const numberedLines = Array.from(
  { length: 10_000 },
  (_, index) => `${index + 1}${index % 3 === 0 ? "\r" : ""}\n`,
);

describe("StdinSender (`raft send -`) with a long input", () => {
  it.each([
    [undefined, 4],
    ["abc", 1],
  ])(
    "appends all lines in order and limits the number of batches in flight (request ID: %s, limit: %i)",
    async (requestId, limit) => {
      const { session, log, maxInFlight } = fakeSession();
      const { context, output, messages } = contextOf([numberedLines.join("")]);
      expect(await sendInput(session, QUIET, context, requestId)).toBe(0);
      expect(log).toEqual(numberedLines.map((line) => line.trim()));
      expect(maxInFlight()).toBe(limit);
      expect(output).toEqual([]);
      expect(messages[0]).toMatch(/^Appended 10000 entries at indexes 1 to 10000 /);
    },
  );

  it("always splits the same input into the same batches, so that the cluster can deduplicate a rerun", async () => {
    const chunkings = [
      numberedLines.join(""),
      numberedLines.join("").match(/[^]{1,777}/g) ?? [],
    ].map((input) => [input].flat());
    const sentTwice = await Promise.all(
      chunkings.map(async (input) => {
        const { session, sent } = fakeSession();
        await sendInput(session, QUIET, contextOf(input).context, "abc");
        return sent;
      }),
    );
    expect(sentTwice[0]).toEqual(sentTwice[1]);
    expect(sentTwice[0]?.map(({ requestId }) => requestId).slice(0, 2)).toEqual(["abc/1", "abc/2"]);
  });
});

describe("StdinSender (`raft send -`) with a slow input", () => {
  it("tells the user that nothing has been sent yet while it waits for a full batch of lines", async () => {
    const { context, messages } = contextOf(["1\n", sleep(1_100, "2\n")]);
    await sendInput(fakeSession().session, QUIET, context, "abc");
    expect(messages[0]).toMatch(/^note: nothing has been sent yet\n +With --request-id/);
  });
});

describe("StdinSender (`raft send -`) after Ctrl-C", () => {
  /**
   * Sends the numbered lines, simulates Ctrl-C, and returns the messages for the user.
   *
   * @param interruptAt - The number of the batch during which the user presses Ctrl-C.
   * @param unansweredFrom - The number of the first batch that never gets a response.
   */
  async function interrupt(
    interruptAt: number,
    unansweredFrom: number,
    requestId?: string,
  ): Promise<readonly string[]> {
    const { session, sent } = fakeSession();
    const controller = new AbortController();
    const { context, messages } = contextOf([numberedLines.join("")], controller.signal);
    const send: SenderClient["client"]["send"] = async (entries, options) => {
      if (sent.length + 1 === interruptAt) controller.abort();
      const result = await session.client.send(entries, options);
      return sent.length >= unansweredFrom ? new Promise(() => undefined) : result;
    };
    const code = await sendInput({ ...session, client: { send } }, QUIET, context, requestId);
    expect(code).toBe(130);
    return messages;
  }

  it("reports which lines were appended and which are safe to send again", async () => {
    expect(await interrupt(2, Infinity)).toEqual([
      "Interrupted. The first 4096 input lines were appended at indexes 1 to 4096. Line 4097 and later lines were not appended, so it is safe to send them again.",
    ]);
  });

  it("warns that unacknowledged lines may be in the log", async () => {
    expect(await interrupt(1, 1)).toEqual([
      "Interrupted. No input line was acknowledged, but some may be in the log. Check before you send them again:\n    ./raft log -n 20 --cluster raft",
    ]);
  });

  it("warns that an earlier run with the same --request-id may have appended the remaining lines", async () => {
    const retryAdvice =
      "may or may not be in the log. To append only the missing lines, run this with the same input:\n    ./raft send - --request-id abc --cluster raft";
    expect(await interrupt(1, Infinity, "abc")).toEqual([
      `Interrupted. The first 2048 input lines were appended at indexes 1 to 2048. Line 2049 and later lines ${retryAdvice}`,
    ]);
  });
});

describe("StdinSender (`raft send -`) after a failure", () => {
  async function failureOf(session: SenderClient, requestId?: string): Promise<CommandError> {
    const { context } = contextOf(["a\n", "b\n", "c\n"]);
    const thrown = await sendInput(session, QUIET, context, requestId).catch(
      (error: unknown) => error,
    );
    if (thrown instanceof CommandError) return thrown;
    throw new Error("expected a CommandError", { cause: thrown });
  }

  const outcomeUnknown = outcomeUnknownError(
    "unknown: the entry was sent to node 2, which stopped responding (5.0 s)",
  );
  const idExpired = new RaftError("REQUEST_ID_EXPIRED", "the request ID is too old", {
    details: { wasAppended: false },
  });

  it("suggests a retry with the same request ID only if that ID has not expired", async () => {
    const retryAdvice =
      "No input line was acknowledged, but some may be in the log. " +
      `To append only the missing lines, run this with the same input:\n    ./raft send - --request-id "a b" --cluster raft`;
    const busy = new RaftError("BUSY", "not added by this call: busy", { requestId: "a b/1" });
    for (const error of [outcomeUnknown, busy]) {
      expect(await failureOf(fakeSession(1, error).session, "a b")).toMatchObject({
        exitCode: exitCodeOf(error),
        message: `${error.message}\n${retryAdvice}`,
      });
    }
    // The cluster would reject an expired request ID again, so the message must not suggest reusing
    // the ID.
    expect((await failureOf(fakeSession(1, idExpired).session, "a b")).message).toMatch(
      /send them again:\n    \.\/raft log -n 20 --cluster raft$/,
    );
  });

  it("skips the lines that an earlier run appended with the same request ID", async () => {
    const { session } = fakeSession(
      1,
      new RaftError("REQUEST_ID_EXPIRED", "already added", { details: { wasAppended: true } }),
    );
    const { context, messages, output } = contextOf(["a\n".repeat(2_050)]);
    expect(await sendInput(session, new ArgumentReader({}, {}), context, "a")).toBe(0);
    expect(messages.join("\n")).toMatch(
      /^Skipped 2048 entries .*\nAppended 2 entries at indexes 2049 to 2050 /,
    );
    expect(output.join("").match(/\n/g)).toHaveLength(2_050);
  });

  it("reports which lines were appended and which have an unknown outcome", async () => {
    const error = await failureOf(fakeSession(2, outcomeUnknown).session);
    expect(error.exitCode).toBe(5);
    expect(error.message).toContain("The first input line was appended at index 1.");
    expect(error.message).toMatch(
      /Line 2 and later lines may or may not be in the log. Check before you send them again:\n    \.\/raft log --from 2 --cluster raft$/,
    );
  });

  describe("if the first batch is rejected while later batches are in flight", () => {
    const busy = new RaftError("BUSY", "not added: busy.", { advice: "Safe to send again." });

    /**
     * Makes the cluster reject the first batch, and returns the error of the command.
     *
     * @param laterError - The error with which the later batches fail when the sender aborts them,
     *   or null if the cluster acknowledges the later batches.
     */
    async function failFirstBatch(laterError: RaftError | null): Promise<CommandError> {
      const { session, log } = fakeSession(1, busy);
      const send: SenderClient["client"]["send"] = (entries, options) => {
        if (log.length === 0 || laterError === null) return session.client.send(entries, options);
        const aborted = new Promise<never>((_, reject) => {
          options?.signal?.addEventListener("abort", () => reject(laterError));
        });
        return Promise.race([aborted, sleep(500).then(() => session.client.send(entries))]);
      };
      return failureOf({ ...session, client: { send } });
    }

    it("aborts the later batches and reports that the whole input is safe to send again", async () => {
      const error = await failFirstBatch(new RaftError("ABORTED", "the call was aborted"));
      expect(error.exitCode).toBe(4);
      expect(error.message).toBe(
        "not added: busy.\nNothing was appended, so it is safe to send the input again.",
      );
    });

    it.each([
      ["the outcome of the later batches is unknown", outcomeUnknown],
      ["the request ID of the later batches has expired", idExpired],
      ["the later batches were appended", null],
    ])("warns that some lines may be in the log if %s", async (_, laterError) => {
      const error = await failFirstBatch(laterError);
      expect(error.exitCode).toBe(5);
      expect(error.message).toBe(
        "not added: busy.\nNo input line was acknowledged, but some may be in the log. Check before you send them again:\n    ./raft log -n 20 --cluster raft",
      );
    });
  });

  it("appends all lines before an oversized line, and then reports the oversized line", async () => {
    const { session, sent } = fakeSession();
    const { context } = contextOf(["a\nb\n", "x".repeat(2_097_153), "\nd\n"]);
    const running = sendInput(session, QUIET, context, undefined);
    await expect(running).rejects.toMatchObject({
      exitCode: 2,
      message:
        "input line 3 exceeds the maximum entry size of 2097152 bytes\nThe first 2 input lines were appended at indexes 1 to 2. Line 3 and later lines were not appended, so it is safe to send them again.",
    });
    expect(sent.flatMap(({ entries }) => entries)).toEqual(["a", "b"]);
  });

  it("reports which lines were appended before standard input became unreadable", async () => {
    const { session, log } = fakeSession();
    function* failing() {
      yield "a\nb\nhal";
      throw Object.assign(new Error("EIO: i/o error, read"), { code: "EIO" });
    }
    const running = sendInput(session, QUIET, contextOf(failing()).context, undefined);
    await expect(running).rejects.toMatchObject({
      exitCode: 2,
      message:
        "cannot read standard input: EIO: i/o error, read\nThe first 2 input lines were appended at indexes 1 to 2. Line 3 and later lines were not appended, so it is safe to send them again.",
    });
    expect(log).toEqual(["a", "b"]);
  });
});

describe.each([1, 2, 100])("StdinSender with chunks of %i bytes", (size) => {
  const chunksOf = (bytes: Buffer): Uint8Array[] =>
    Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) =>
      bytes.subarray(at * size, (at + 1) * size),
    );

  it.each([
    ["\uFEFFa\r\nb\rc\r\n", ["a", "b\rc"]],
    ["\uFEFF\uFEFFa", ["\uFEFFa"]],
    ["\n\uFEFFa", ["", "\uFEFFa"]],
    ["\uFEFF", []],
  ])("drops only the byte order mark at the start of %j", async (text, entries) => {
    const { session, log } = fakeSession();
    await sendInput(session, QUIET, contextOf(chunksOf(Buffer.from(text))).context, undefined);
    expect(log).toEqual(entries);
  });

  it.each(["fffe61000a00", "feff0061000a"])("appends nothing of UTF-16 (%s)", async (hex) => {
    const { session, log } = fakeSession();
    const { context } = contextOf(chunksOf(Buffer.from(hex, "hex")));
    await expect(sendInput(session, QUIET, context, undefined)).rejects.toThrow(
      /UTF-16[^]*Nothing was appended/,
    );
    expect(log).toEqual([]);
  });
});
