/** Tests the listener that the handlers of one abort signal share. */

import { describe, expect, it, vi } from "vitest";
import { onAbort } from "../../../src/base/abort.ts";

describe("onAbort", () => {
  it("calls the remaining handlers in order, through one listener", () => {
    const controller = new AbortController();
    const add = vi.spyOn(controller.signal, "addEventListener");
    const called: number[] = [];
    const removers = [0, 1, 2].map((at) => onAbort(controller.signal, () => called.push(at)));
    removers[0]!();
    controller.abort();
    expect(called).toEqual([1, 2]);
    expect(add).toHaveBeenCalledTimes(1);
  });

  it("keeps a later handler if an earlier one is removed twice", () => {
    const controller = new AbortController();
    const remove = onAbort(controller.signal, () => {});
    remove();
    const handler = vi.fn();
    onAbort(controller.signal, handler);
    remove();
    controller.abort();
    expect(handler).toHaveBeenCalledTimes(1);
  });

  it("calls no handler that is added or removed during the abort", () => {
    const controller = new AbortController();
    const [added, removed] = [vi.fn(), vi.fn()];
    onAbort(controller.signal, () => {
      onAbort(controller.signal, added);
      remove();
    });
    const remove = onAbort(controller.signal, removed);
    controller.abort();
    expect([added.mock.calls, removed.mock.calls]).toEqual([[], []]);
  });
});
