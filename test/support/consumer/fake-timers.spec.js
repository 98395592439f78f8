/**
 * Uses a real cluster while the timers are fake. package.test.ts runs this file with Jest and with
 * Vitest, after it has defined `runner` as `jest` or `vi`, and loaded `RaftClient`.
 */

const HOUR_MS = 3_600_000;
let client;

beforeAll(async () => {
  client = await RaftClient.connect({ timeoutMs: 30_000 });
});
afterAll(() => client.close());
afterEach(() => void runner.useRealTimers());

test("keeps a lock while the fake time advances", async () => {
  runner.useFakeTimers();
  await client.withLock("paint", async (signal) => {
    runner.advanceTimersByTime(HOUR_MS);
    await client.kv.put("color", "red");
    expect(signal.aborted).toBe(false);
  });
});

test("times out in real time", async () => {
  runner.useFakeTimers();
  const lost = await RaftClient.connect({ cluster: "absent", timeoutMs: 100 });
  await expect(lost.send("x")).rejects.toMatchObject({ code: "UNREACHABLE" });
  await lost.close();
});

test("still works when the timers are real again", async () => {
  await client.kv.put("color", "green");
});
