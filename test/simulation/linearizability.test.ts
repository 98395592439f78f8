/**
 * Tests the checker of client histories. The checker must report every kind of violation, accept
 * every valid history, and agree with a brute-force check on small histories.
 */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { encodeLine, type Operation } from "../support/simulator/history.ts";
import { checkHistory, checkHistoryText } from "../support/simulator/linearizability.ts";
import { findViolation } from "../chaos/check-history.ts";
import { isLinearizable } from "../support/simulator/brute-force.ts";
import {
  type GeneratedHistory,
  read,
  validHistories,
  send,
  mutateHistory,
  historyMutations,
} from "../support/simulator/history-generator.ts";

const log = ["a", "b", null, "c"] as const;
const a = send({ payloads: ["a"], index: 1, callNs: 0, returnNs: 10 });
const b = send({ payloads: ["b"], index: 2, callNs: 20, returnNs: 30 });
const c = send({ payloads: ["c"], index: 4, callNs: 40, returnNs: 50 });

function formatHistory({ operations, finalLog }: GeneratedHistory): string {
  const finals = finalLog.map(
    (payload, i) => ({ kind: "final", node: 1, index: i + 1, payload }) as const,
  );
  return [...operations, ...finals].map((line) => `${encodeLine(line)}\n`).join("");
}

describe("checkHistory (the linearizability checker)", () => {
  it.each<[label: string, operations: readonly Operation[], message: RegExp]>([
    [
      "one request acknowledged at two different indexes",
      [c, { ...b, requestId: "x" }, { ...b, requestId: "x", index: 4 }],
      /^line 3 was acknowledged at 4, but is at 2$/,
    ],
    [
      "terms that decrease along the log",
      [{ ...a, term: 2 }, b, c],
      /^line 1 was told that entry 1 has term 2, line 2 that entry 2 has term 1$/,
    ],
    [
      "two different terms for one entry",
      [a, b, c, read(log, 1, 4, { callNs: 60, returnNs: 70, term: 2 })],
      /^line 3 was told that entry 4 has term 1, line 4 that entry 4 has term 2$/,
    ],
    [
      "identical payloads, which make a history ambiguous",
      [a, b, c, send({ payloads: ["c"], outcome: "unknown", index: null })],
      /^lines 3 and 4 send equal entries/,
    ],
  ])("reports an inconsistent history: %s", (_, operations, message) => {
    const violations = checkHistory(operations, log);
    expect(violations.filter((violation) => message.test(violation))).toHaveLength(1);
  });

  it("reports a history file in which the final logs of two nodes differ", () => {
    const text = formatHistory({ operations: [a], finalLog: ["a"] });
    const other = encodeLine({ kind: "final", node: 2, index: 1, payload: "b" });
    expect(checkHistoryText(text)).toEqual([]);
    expect(checkHistoryText(text + other)).toEqual([
      "nodes 1 and 2 ended with different entries at 1",
    ]);
  });
});

describe("checkHistory (the linearizability checker), given a valid history", () => {
  it("accepts a retry with the same request ID that returns the index of the first attempt", () => {
    const request = { payloads: ["a"], requestId: "x" } as const;
    const unknown = send({ ...request, outcome: "unknown", index: null, callNs: 0, returnNs: 5 });
    const finished = send({ ...request, index: 1, callNs: 60, returnNs: 70 });
    const retried = send({ ...request, index: 1, callNs: 80, returnNs: 90 });
    const rejected = send({
      ...request,
      outcome: "refused",
      index: null,
      callNs: 95,
      returnNs: 96,
    });
    expect(checkHistory([unknown, b, c, finished, retried, rejected], log)).toEqual([]);
    // Without the first attempt, entry 1 would have been sent after entries 2 and 4 were committed.
    expect(checkHistory([b, c, finished], log)).toHaveLength(1);
  });

  it("lets a read end early only by internal entries that a cleaning has deleted", () => {
    const violationsAfter = (seenIndex: number, firstReadableIndex: number) => {
      const earlier = read(log, 1, seenIndex, { callNs: 41, returnNs: 42 });
      const later = { ...read(log, 1, 2, { callNs: 43, returnNs: 44 }), firstReadableIndex };
      return checkHistory([a, b, c, earlier, later], log);
    };
    expect(violationsAfter(3, 4)).toEqual([]);
    expect(violationsAfter(3, 3)).toHaveLength(1);
    expect(violationsAfter(4, 5)).toHaveLength(1);
  });

  it("accepts every randomly generated history of a correct log", async () => {
    await fc.assert(
      fc.property(validHistories(60), (history) => {
        expect(checkHistory(history.operations, history.finalLog)).toEqual([]);
      }),
      { numRuns: 300 },
    );
  });
});

describe("checkHistory (the linearizability checker), compared with other checkers", () => {
  it("agrees with a brute-force linearizability check on small valid and mutated histories", async () => {
    const verdicts = { valid: 0, invalid: 0 };
    await fc.assert(
      fc.property(
        validHistories(5),
        fc.array(historyMutations, { maxLength: 2 }),
        (valid, mutations) => {
          const history = mutations.reduce(mutateHistory, valid);
          const violations = checkHistory(history.operations, history.finalLog);
          const isValid = isLinearizable(history.operations, history.finalLog);
          verdicts[isValid ? "valid" : "invalid"]++;
          expect(violations.length === 0, violations.join("\n")).toBe(isValid);
        },
      ),
      { numRuns: 2_000 },
    );
    expect(Math.min(verdicts.valid, verdicts.invalid)).toBeGreaterThan(250);
  });

  it("agrees with the independent checker of the chaos tests on longer histories", async () => {
    let invalidCount = 0;
    await fc.assert(
      fc.property(
        validHistories(40),
        fc.array(historyMutations, { maxLength: 1 }),
        (valid, mutations) => {
          const history = mutations.reduce(mutateHistory, valid);
          const text = formatHistory(history);
          const violations = checkHistoryText(text);
          const independent = findViolation(text);
          if (violations.length > 0) invalidCount++;
          expect(independent === null, `${independent} / ${violations.join("; ")}`).toBe(
            violations.length === 0,
          );
        },
      ),
      { numRuns: 800 },
    );
    expect(invalidCount).toBeGreaterThan(100);
  });
});
