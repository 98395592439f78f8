/**
 * Generates client histories for testing the linearizability checkers. A generated history is valid
 * by construction, and a mutation then changes it in one place.
 */
import * as fc from "fast-check";
import {
  type FinalLog,
  type Operation,
  ReadDigest,
  type ReadOperation,
  type SendOperation,
} from "./history.ts";

/** The operations of a generated history and the log that they produced. */
export interface GeneratedHistory {
  readonly operations: readonly Operation[];
  readonly finalLog: FinalLog;
}

/** Returns a send operation. By default, it is an acknowledged send of the entry "a" at index 1. */
export function send(fields: Partial<SendOperation> = {}): SendOperation {
  const payloads = fields.payloads ?? ["a"];
  return {
    kind: "send",
    client: "c1",
    node: null,
    callNs: 0,
    returnNs: 10,
    outcome: "ok",
    requestId: null,
    ifLast: null,
    index: 1,
    count: payloads.length,
    term: 1,
    payloads,
    ...fields,
  };
}

/** Returns a successful read operation that saw the entries of `log` from `from` to `index`. */
export function read(
  log: FinalLog,
  from: number,
  index: number,
  fields: Partial<ReadOperation> = {},
): ReadOperation {
  const digest = new ReadDigest();
  for (let at = from; at <= index; at++) digest.add(at, log[at - 1] ?? null);
  return {
    kind: "read",
    client: "c2",
    node: null,
    callNs: 0,
    returnNs: 10,
    outcome: "ok",
    from,
    index,
    count: index - from + 1,
    term: index >= from ? 1 : null,
    digest: digest.toString(),
    ...fields,
  };
}

/** One atomic step of a correct log, from which a valid history is built. */
type Step =
  | { readonly type: "internal" }
  | {
      readonly type: "send";
      readonly count: number;
      readonly result: SendResult;
      readonly ifLast: boolean;
      /** Whether a rejected send failed its `ifLast` condition and was told the last user entry. */
      readonly reportsLastUser: boolean;
    }
  | { readonly type: "read"; readonly back: number };

/**
 * The result of a generated send. An "unacknowledged" send is in the log, but the client got no
 * response. A "lost" or "refused" send is not in the log.
 */
type SendResult = "acknowledged" | "unacknowledged" | "lost" | "refused";

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 1, arbitrary: fc.constant({ type: "internal" } as const) },
  {
    weight: 5,
    arbitrary: fc.record({
      type: fc.constant("send" as const),
      count: fc.constantFrom(1, 1, 1, 2, 3),
      result: fc.constantFrom<SendResult>(
        "acknowledged",
        "acknowledged",
        "acknowledged",
        "unacknowledged",
        "lost",
        "refused",
        "refused",
      ),
      ifLast: fc.integer({ min: 0, max: 7 }).map((roll) => roll === 0),
      reportsLastUser: fc.boolean(),
    }),
  },
  {
    weight: 4,
    arbitrary: fc.record({ type: fc.constant("read" as const), back: fc.nat({ max: 6 }) }),
  },
);

/**
 * The times from an operation's call to its effect and from its effect to its return, in
 * nanoseconds.
 */
const margins = fc.tuple(fc.nat({ max: 40 }), fc.nat({ max: 40 }));

/**
 * Generates linearizable histories of up to `maxSteps` steps. The operations take effect 10 ns
 * apart, each between its call and its return.
 */
export function validHistories(maxSteps: number): fc.Arbitrary<GeneratedHistory> {
  return fc.array(fc.tuple(step, margins), { maxLength: maxSteps }).map(buildHistory);
}

function buildHistory(
  steps: readonly (readonly [Step, readonly [number, number]])[],
): GeneratedHistory {
  const log: (string | null)[] = [];
  const operations: Operation[] = [];
  for (const [at, [step, [before, after]]] of steps.entries()) {
    const instantNs = 100 + 10 * at;
    const times = { callNs: instantNs - before, returnNs: instantNs + after + 1 };
    if (step.type === "internal") log.push(null);
    else if (step.type === "read") {
      const from = Math.max(1, log.length + 3 - step.back);
      operations.push(read(log, from, Math.max(from - 1, log.length), times));
    } else {
      const payloads = Array.from({ length: step.count }, (_, offset) => `${at}.${offset}`);
      const lastUser = log.findLastIndex((entry) => entry !== null) + 1;
      const ifLast = step.ifLast ? lastUser : null;
      const index = log.length + 1;
      if (step.result === "acknowledged")
        operations.push(send({ ...times, payloads, ifLast, index }));
      else {
        const outcome = step.result === "refused" ? "refused" : "unknown";
        const unanswered = { index: null, term: null, outcome } as const;
        const condition =
          step.result === "refused" && step.reportsLastUser
            ? { ifLast: lastUser + 1 + (at % 2), lastUser }
            : { ifLast };
        operations.push(send({ ...times, payloads, ...unanswered, ...condition }));
      }
      if (step.result === "acknowledged" || step.result === "unacknowledged") log.push(...payloads);
    }
  }
  return { operations, finalLog: log };
}

/**
 * One small change to an operation or to the final log. The history may still be valid afterward.
 */
export interface HistoryMutation {
  /** A number that selects the operation or log entry to change. */
  readonly position: number;
  /** The kind of change, from 0 to 12. See `mutateHistory`. */
  readonly kind: number;
  readonly amount: number;
}

/** Generates random mutations for `mutateHistory`. */
export const historyMutations: fc.Arbitrary<HistoryMutation> = fc.record({
  position: fc.nat(),
  kind: fc.nat({ max: 12 }),
  amount: fc.integer({ min: 1, max: 60 }),
});

/** Returns a copy of a history in which one operation or one entry of the final log is changed. */
export function mutateHistory(
  { operations, finalLog }: GeneratedHistory,
  { position, kind, amount }: HistoryMutation,
): GeneratedHistory {
  const at = position % Math.max(1, operations.length);
  const logPosition = position % Math.max(1, finalLog.length);
  const change = (changed: (operation: Operation) => Operation): GeneratedHistory => ({
    operations: operations.map((operation, i) => (i === at ? changed(operation) : operation)),
    finalLog,
  });
  const withLog = (log: FinalLog): GeneratedHistory => ({ operations, finalLog: log });
  switch (kind) {
    case 0:
      return change((operation) => delayed(operation, amount * 3));
    case 1:
      return change((operation) => ({ ...operation, returnNs: operation.callNs + (amount % 4) }));
    case 2:
      return change((operation) => ({
        ...operation,
        outcome: "ok",
        index: 1 + (amount % 6),
        term: 1,
      }));
    case 3:
      return change((operation) => ({ ...operation, outcome: "refused" }));
    case 4:
      return change((operation) => ({ ...operation, outcome: "unknown" }));
    case 5:
      return change((operation) =>
        operation.kind === "send"
          ? { ...operation, ifLast: amount % 4 }
          : { ...operation, count: amount },
      );
    case 6:
      return withLog(finalLog.toSpliced(logPosition, 1));
    case 7:
      return withLog(
        finalLog.toSpliced(amount % (finalLog.length + 1), 0, finalLog[logPosition] ?? null),
      );
    case 8:
      return withLog(finalLog.toSpliced(logPosition, 1, null));
    case 9:
      return withLog(
        finalLog.toSpliced(
          logPosition,
          2,
          ...finalLog.slice(logPosition, logPosition + 2).toReversed(),
        ),
      );
    case 10:
      return change((operation) =>
        operation.kind === "read"
          ? read(finalLog, operation.from, operation.from - 1 + (amount % 4), {
              callNs: operation.callNs,
              returnNs: operation.returnNs,
            })
          : { ...operation, callNs: operation.callNs - amount, returnNs: operation.callNs },
      );
    case 11:
      return change((operation) =>
        operation.kind === "send"
          ? { ...operation, lastUser: amount % 6 }
          : delayed(operation, amount),
      );
    default:
      return withLog(finalLog.toSpliced(logPosition, 0, "never sent"));
  }
}

function delayed(operation: Operation, byNs: number): Operation {
  const callNs = operation.callNs + byNs;
  return { ...operation, callNs, returnNs: Math.max(callNs, operation.returnNs ?? 0) };
}
