/** `raft send -`: all in order, a few batches at a time, and an exact account when it fails. */

import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../src/cli/args/argument-reader.ts";
import { StdinSender, type SenderSession } from "../../../src/cli/cluster/stdin-sender.ts";
import type { CommandContext } from "../../../src/cli/command.ts";
import { CommandError, exitCodeOf } from "../../../src/cli/exit-codes.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { outcomeUnknownError } from "../../../src/client/failures.ts";
import {
  commandContext,
  suggestions,
  linuxMachine,
  receipt,
} from "../../support/cli/cli-fixture.ts";

const sendInput = (...given: ConstructorParameters<typeof StdinSender>): Promise<number> =>
  new StdinSender(...given).run();

const QUIET = new ArgumentReader({ quiet: true }, {});

interface Sent {
  readonly entries: readonly string[];
  readonly requestId: string | undefined;
}

/** A log in memory; the batch with number `failing` (from 1) fails with `failure`. What has an id
 *  is a session of its own: of two that are under way the later one enters first. */
function fakeLog(failing = 0, failure: RaftError | null = null) {
  const sent: Sent[] = [];
  const log: string[] = [];
  let underWay = 0;
  let underWayMax = 0;
  const session: SenderSession = {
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
        const number = sent.length;
        underWay += 1;
        underWayMax = Math.max(underWayMax, underWay);
        if (options.requestId !== undefined) await sleep(20 / number);
        const first = log.push(...texts) - texts.length + 1;
        await sleep(2);
        underWay -= 1;
        if (number === failing && failure !== null) throw failure;
        return { ...receipt, index: first, count: list.length };
      },
    },
  };
  return { session, sent, log, underWayMax: () => underWayMax };
}

function contextOf(
  input: Iterable<string | Promise<string>>,
  signal = new AbortController().signal,
) {
  const out: string[] = [];
  const said: string[] = [];
  async function* chunks() {
    for (const text of input) yield new TextEncoder().encode(await text);
  }
  const plain = commandContext(linuxMachine(), [], said);
  const context: CommandContext = {
    ...plain,
    signal,
    terminal: {
      ...plain.terminal,
      writeOutput: async (text) => void out.push(text.toString()),
      input: chunks(),
    },
  };
  return { context, out, said };
}

/** Some end as on Windows. */
const numbers = Array.from({ length: 10_000 }, (_, at) => `${at + 1}${at % 3 === 0 ? "\r" : ""}\n`);

describe("a long input", () => {
  it.each([
    [undefined, 4],
    ["abc", 1],
  ])("arrives whole and in order, with a few batches under way (id %s: %i)", async (id, atOnce) => {
    const { session, log, underWayMax } = fakeLog();
    const { context, out, said } = contextOf([numbers.join("")]);
    expect(await sendInput(session, QUIET, context, id)).toBe(0);
    expect(log).toEqual(numbers.map((line) => line.trim()));
    expect(underWayMax()).toBe(atOnce);
    expect(out).toEqual([]);
    expect(said[0]).toMatch(/^Appended 10000 entries at indexes 1 to 10000 /);
  });

  it("is cut in the same places under the same request id, however it comes", async () => {
    const cuts = [numbers.join(""), numbers.join("").match(/[^]{1,777}/g) ?? []].map((input) =>
      [input].flat(),
    );
    const sentTwice = await Promise.all(
      cuts.map(async (input) => {
        const { session, sent } = fakeLog();
        await sendInput(session, QUIET, contextOf(input).context, "abc");
        return sent;
      }),
    );
    expect(sentTwice[0]).toEqual(sentTwice[1]);
    expect(sentTwice[0]?.map(({ requestId }) => requestId).slice(0, 2)).toEqual(["abc/1", "abc/2"]);
  });
});

it("a slow input under a request id is said to be held back", async () => {
  const { context, said } = contextOf(["1\n", sleep(1_100, "2\n")]);
  await sendInput(fakeLog().session, QUIET, context, "abc");
  expect(said[0]).toMatch(/^note: nothing has been sent yet\n +With --request-id/);
});

describe("an input that is interrupted", () => {
  /** Ctrl-C as soon as the batch with number `at` is handed to the cluster; the batch with number
   *  `silent` is never answered. */
  async function interrupted(
    at: number,
    silent: number,
    requestId?: string,
  ): Promise<readonly string[]> {
    const { session, sent } = fakeLog();
    const controller = new AbortController();
    const { context, said } = contextOf([numbers.join("")], controller.signal);
    const send: SenderSession["client"]["send"] = async (entries, options) => {
      if (sent.length + 1 === at) controller.abort();
      const answer = await session.client.send(entries, options);
      return sent.length >= silent ? new Promise(() => undefined) : answer;
    };
    const code = await sendInput({ ...session, client: { send } }, QUIET, context, requestId);
    expect(code).toBe(130);
    return said;
  }

  it("says what is in the log, and that nothing follows", async () => {
    expect(await interrupted(2, Infinity)).toEqual([
      "Interrupted. The first 4096 input lines were appended at indexes 1 to 4096. Line 4097 and later lines were not appended, so it is safe to send them again.",
    ]);
  });

  it("says which lines nobody knows of", async () => {
    expect(await interrupted(1, 1)).toEqual([
      "Interrupted. No input line was acknowledged, but some may be in the log. Check before you send them again:\n    ./raft log -n 20",
    ]);
  });

  it("says under an id only what this command did", async () => {
    const again =
      "may or may not be in the log. To append only the missing lines, run this with the same input:\n    ./raft send - --request-id abc";
    expect(await interrupted(1, Infinity, "abc")).toEqual([
      `Interrupted. The first 2048 input lines were appended at indexes 1 to 2048. Line 2049 and later lines ${again}`,
    ]);
  });
});

describe("an input that fails in the middle", () => {
  async function failureOf(session: SenderSession, requestId?: string): Promise<CommandError> {
    const { context } = contextOf(["a\n", "b\n", "c\n"]);
    const ended = await sendInput(session, QUIET, context, requestId).catch(
      (error: unknown) => error,
    );
    if (ended instanceof CommandError) return ended;
    throw new Error("it did not fail as a command does", { cause: ended });
  }

  const silent = outcomeUnknownError(
    "unknown: the entry was sent to node 2, which fell silent (5.0 s)",
  );
  const forgotten = new RaftError("REQUEST_ID_EXPIRED", "the request ID is too old", {
    details: { wasAppended: false },
  });

  it("is finished by the same input under the same request id", async () => {
    const again =
      "No input line was acknowledged, but some may be in the log. " +
      `To append only the missing lines, run this with the same input:\n    ./raft send - --request-id "a b"`;
    const busy = new RaftError("BUSY", "not added by this call: busy", { requestId: "a b/1" });
    for (const error of [silent, busy]) {
      expect(await failureOf(fakeLog(1, error).session, "a b")).toMatchObject({
        exitCode: exitCodeOf(error),
        message: `${error.message}\n${again}`,
      });
    }
    // It would be refused again.
    expect((await failureOf(fakeLog(1, forgotten).session, "a b")).message).toMatch(
      /send them again:\n    \.\/raft log -n 20$/,
    );
  });

  it("passes over lines that were added under its id before, wherever they are now", async () => {
    const { session } = fakeLog(
      1,
      new RaftError("REQUEST_ID_EXPIRED", "already added", { details: { wasAppended: true } }),
    );
    const { context, said, out } = contextOf(["a\n".repeat(2_050)]);
    expect(await sendInput(session, new ArgumentReader({}, {}), context, "a")).toBe(0);
    expect(said.join("\n")).toMatch(
      /^Skipped 2048 entries .*\nAppended 2 entries at indexes 2049 to 2050 /,
    );
    expect(out.join("").match(/\n/g)).toHaveLength(2_050);
  });

  it("says what is in the log, and that nobody knows of the rest", async () => {
    const error = await failureOf(fakeLog(2, silent).session);
    expect(error.exitCode).toBe(5);
    expect(error.message).toContain("The first input line was appended at index 1.");
    expect(error.message).toMatch(
      /Line 2 and later lines may or may not be in the log. Check before you send them again:\n    \.\/raft log --from 2$/,
    );
  });

  describe("without an answer, while more is under way", () => {
    const busy = new RaftError("BUSY", "not added: busy.", { advice: "Safe to send again." });

    /** The first line was not added; of those behind it `behind` is said when they are given up,
     *  null: they are acknowledged before that. */
    async function failureBefore(behind: RaftError | null): Promise<CommandError> {
      const { session, log } = fakeLog(1, busy);
      const send: SenderSession["client"]["send"] = (entries, options) => {
        if (log.length === 0 || behind === null) return session.client.send(entries, options);
        const givenUp = new Promise<never>((_, reject) => {
          options?.signal?.addEventListener("abort", () => reject(behind));
        });
        return Promise.race([givenUp, sleep(500).then(() => session.client.send(entries))]);
      };
      return failureOf({ ...session, client: { send } });
    }

    it("gives up the rest, and says of all that it may be sent again", async () => {
      const error = await failureBefore(busy);
      expect(error.exitCode).toBe(4);
      expect(error.message).toBe(
        "not added: busy.\nNothing was appended, so it is safe to send the input again.",
      );
    });

    it.each([
      ["nobody knows of the rest", silent],
      ["the rest was forgotten", forgotten],
      ["the rest is there", null],
    ])("never calls it safe to send again when %s", async (_, behind) => {
      const error = await failureBefore(behind);
      expect(error.exitCode).toBe(5);
      expect(error.message).toBe(
        "not added: busy.\nNo input line was acknowledged, but some may be in the log. Check before you send them again:\n    ./raft log -n 20",
      );
    });
  });

  it("says that a line is too long after everything before it was sent", async () => {
    const { session, sent } = fakeLog();
    const { context } = contextOf(["a\nb\n", "x".repeat(1_048_577), "\nd\n"]);
    const running = sendInput(session, QUIET, context, undefined);
    await expect(running).rejects.toMatchObject({
      exitCode: 2,
      message:
        "input line 3 exceeds the maximum entry size of 1048576 bytes\nThe first 2 input lines were appended at indexes 1 to 2. Line 3 and later lines were not appended, so it is safe to send them again.",
    });
    expect(sent.flatMap(({ entries }) => entries)).toEqual(["a", "b"]);
  });

  it("says that the input cannot be read on, and what of it is in the log", async () => {
    const { session, log } = fakeLog();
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
