/** Tests the limit on a client's concurrent reads of a lock's queue. */

import { beforeEach, describe, expect, it } from "vitest";
import { RaftError } from "../../../../src/client/errors.ts";
import {
  MAX_QUEUE_READS,
  QueueReadLimiter,
} from "../../../../src/client/lock/queue-read-limiter.ts";

const { signal } = new AbortController();
const read = (): Promise<string> => Promise.resolve("read");

describe("QueueReadLimiter", () => {
  let limiter: QueueReadLimiter;
  /** The first of the reads that occupy all slots of the lock "a". */
  let first: PromiseWithResolvers<void>;

  beforeEach(() => {
    limiter = new QueueReadLimiter();
    first = Promise.withResolvers();
    limiter.run("a", signal, () => first.promise).catch(() => {});
    for (let n = 1; n < MAX_QUEUE_READS; n++)
      void limiter.run("a", signal, () => new Promise(() => {}));
  });

  it("runs the waiting reads in order, and those of another lock immediately", async () => {
    const order: string[] = [];
    const reads = ["a1", "a2", "b1"].map((id) =>
      limiter.run(id[0]!, signal, async () => order.push(id)),
    );
    await reads[2];
    first.resolve();
    await Promise.all(reads);
    expect(order).toEqual(["b1", "a1", "a2"]);
  });

  it("rejects an aborted read without a slot, and loses no slot to it", async () => {
    const controller = new AbortController();
    const aborted = limiter.run("a", controller.signal, read);
    controller.abort("gone");
    await expect(aborted).rejects.toBe("gone");
    await expect(limiter.run("a", controller.signal, read)).rejects.toBe("gone");
    first.resolve();
    expect(await limiter.run("a", signal, read)).toBe("read");
  });

  it("fails the waiting reads if one read meets an outage", async () => {
    const waiting = limiter.run("a", signal, read);
    const outage = new RaftError("NO_RESPONSE", "failed");
    first.reject(outage);
    await expect(waiting).rejects.toBe(outage);
    expect(await limiter.run("a", signal, read)).toBe("read");
  });

  it("still runs the waiting reads if one read is aborted", async () => {
    const waiting = limiter.run("a", signal, read);
    first.reject(new RaftError("ABORTED", "aborted"));
    expect(await waiting).toBe("read");
  });
});
