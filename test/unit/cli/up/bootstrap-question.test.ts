/** Tests the question before a bootstrap, with the keyboard that Windows uses. */

import { PassThrough } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { streamKeyboard } from "../../../../src/base/os/keyboard.ts";
import { BootstrapQuestion } from "../../../../src/cli/up/bootstrap-question.ts";

const BEN = [{ id: 2, incarnation: "2a", userHost: "ben@lab", address: null }];
const DAN = [{ id: 2, incarnation: "2b", userHost: "dan@lab", address: null }];

function setUp(stderrIsTerminal = true) {
  const input = new PassThrough();
  const lines: string[] = [];
  let nowMs = 0;
  const question = new BootstrapQuestion(
    { printMessage: (line) => void lines.push(line), stdinIsTerminal: true, stderrIsTerminal },
    streamKeyboard(() => input, { monotonicMs: () => nowMs }),
  );
  const type = async (text: string): Promise<void> => {
    nowMs += 1_000;
    input.write(text);
    await setImmediate();
  };
  const questions = () => lines.filter((line) => line.endsWith("[y/N]"));
  return { question, type, questions };
}

describe("BootstrapQuestion", () => {
  it("discards a yes that was typed before the question", async () => {
    const { question, type } = setUp();
    await type("y\n");
    expect(question.poll(BEN)).toBe("pending");
    await setImmediate();
    expect(question.poll(BEN)).toBe("pending");
    await type("y\n");
    expect(question.poll(BEN)).toBe("yes");
  });

  it("does not apply a yes to a list that has changed since the question", async () => {
    const { question, type, questions } = setUp();
    question.poll(BEN);
    await type("y\n");
    expect([question.poll(DAN), question.poll(DAN)]).toEqual(["pending", "pending"]);
    expect(questions().at(-1)).toBe("Form a cluster with node 2 (dan@lab)? [y/N]");
  });

  it("repeats the question after a visible log line only", () => {
    const { question, questions } = setUp();
    const log = question.follow(() => {}, "warn");
    question.poll(BEN);
    log({ event: "bootstrap.waiting", message: "" });
    question.poll(BEN);
    expect(questions()).toHaveLength(1);
    log({ event: "peer.unreachable", message: "" });
    question.poll(BEN);
    question.poll(BEN);
    expect(questions()).toHaveLength(2);
  });

  it("cannot ask if the question would go to a file", () => {
    expect(setUp(false).question.poll(BEN)).toBe("cannot ask");
  });
});
