/** Tests the limits on the number of calls that HTTP requests cause. */

import { describe, expect, it } from "vitest";
import { coalesce } from "../../../src/http/concurrency.ts";
import { systemClock } from "../../../src/base/os/clock.ts";

describe("coalesce", () => {
  it("runs the function once for concurrent callers, and again for a later caller", async () => {
    let invocations = 0;
    const call = coalesce(systemClock, async () => ++invocations);
    expect(await Promise.all([call(), call(), call()])).toEqual([1, 1, 1]);
    expect(await call()).toBe(2);
  });
});
