/** The last-resort limit on the gateway's memory. */

import { expect, it, onTestFinished, vi } from "vitest";
import { MEMORY_BYTES_MAX, openGateway } from "../../../src/http/gateway.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { FakeLog } from "../../support/http/fake-log.ts";

it("the gateway reports when its process has exceeded the memory limit", async () => {
  const rss = vi.spyOn(process.memoryUsage, "rss").mockReturnValue(MEMORY_BYTES_MAX + 1);
  rss.mockReturnValueOnce(MEMORY_BYTES_MAX);
  onTestFinished(() => rss.mockRestore());
  const clock = {
    ...systemClock,
    after: (_: number, run: () => void) => systemClock.after(1, run),
  };
  const options = { client: new FakeLog(), node: null, token: null, version: "1.0.0", clock };
  const gateway = openGateway({ host: "127.0.0.1", port: 0 }, options);
  onTestFinished(() => gateway.close());
  await gateway.outOfMemory;
  expect(rss).toHaveBeenCalledTimes(2);
});
