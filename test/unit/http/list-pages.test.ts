/** Tests the memory that a streamed list of keys retains. */

import { describe, expect, it } from "vitest";
import { systemClock } from "../../../src/base/os/clock.ts";
import { streamList } from "../../../src/http/list-pages.ts";
import { TransferBudget } from "../../../src/http/transfer-budget.ts";

describe("streamList", () => {
  it("retains no page while it waits for the next", async () => {
    const pages: WeakRef<ArrayBuffer>[] = [];
    const createPage = () => {
      const bytes = new Uint8Array(1 << 20);
      pages.push(new WeakRef(bytes.buffer));
      return { bytes, rest: {} };
    };
    const waiting = Promise.withResolvers<void>();
    const lastPage = Promise.withResolvers<{ bytes: Uint8Array }>();
    const readRest = async () => {
      if (pages.length < 3) return createPage();
      waiting.resolve();
      return lastPage.promise;
    };
    const deps = { budget: new TransferBudget(), clock: systemClock };
    const exchange = { isActive: () => true, setIdleTimeout: () => {} };
    const { body } = streamList(createPage(), readRest, deps, exchange);
    const sent = body!.pipeTo(new WritableStream());
    await waiting.promise;
    const countRetained = (): number => {
      Bun.gc(true);
      return pages.filter((page) => page.deref() !== undefined).length;
    };
    await expect.poll(countRetained, { timeout: 10_000 }).toBe(0);
    lastPage.resolve({ bytes: Uint8Array.of(10) });
    await sent;
  });
});
