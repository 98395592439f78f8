/**
 * Tests the limit on the memory of the gateway's process, which is its last defense against
 * overload.
 */

import { describe, expect, it, onTestFinished, vi } from "vitest";
import { MAX_MEMORY_BYTES, openGateway } from "../../../src/http/gateway.ts";
import { systemClock } from "../../../src/base/os/clock.ts";
import type { LocalUsers } from "../../../src/service/local-users.ts";
import { stub } from "../../support/stub.ts";
import { FakeLogClient } from "../../support/http/fake-log-client.ts";

describe("openGateway", () => {
  it("reports an out-of-memory condition if the HTTP gateway's process exceeds its memory limit", async () => {
    const rss = vi.spyOn(process.memoryUsage, "rss").mockReturnValue(MAX_MEMORY_BYTES + 1);
    rss.mockReturnValueOnce(MAX_MEMORY_BYTES);
    onTestFinished(() => rss.mockRestore());
    const clock = {
      ...systemClock,
      after: (_: number, run: () => void) => systemClock.after(1, run),
    };
    const options = {
      client: new FakeLogClient(),
      kv: null,
      node: null,
      token: null,
      users: stub<LocalUsers>({}),
      version: "1.0.0",
      clock,
    };
    const gateway = await openGateway({ host: "127.0.0.1", port: 0 }, options);
    onTestFinished(() => gateway.close());
    await gateway.outOfMemory;
    expect(rss).toHaveBeenCalledTimes(2);
  });
});
