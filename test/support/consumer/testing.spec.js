/** Uses `raft-lan/testing` in concurrent tests. Jest and Vitest run this file with fake timers. */

import { checkStateMachine } from "raft-lan/testing";

const check = (timeOf) =>
  checkStateMachine(
    {
      initial: () => new Map(),
      apply: (state, command, context) =>
        state.set(command.id, { ...structuredClone(command), at: new Date(timeOf(context)) }).size,
    },
    { command: (random) => ({ id: Math.floor(random() * 20), tags: new Set(["a"]) }) },
  );

test("has fake timers", () => expect(setTimeout).toHaveProperty("clock"));

test.concurrent("accepts the leader's time", async () => {
  expect(await check(({ timeMs }) => timeMs)).toMatchObject({ commands: 100, restores: 4 });
});

test.concurrent("reports the local time, although it stands still", async () => {
  await expect(check(() => Date.now())).rejects.toThrow("calls Date.now()");
});
