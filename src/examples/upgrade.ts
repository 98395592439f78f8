/** Upgrades a counter to a version with a new state and a new command, beside an old replica. */

import { RaftClient, type RaftError } from "raft-lan";

const client = await RaftClient.connect();

// Version 1 would normally run in another process.
const old = await client.replicate("visits", {
  initial: () => ({ value: 0 }),
  apply: (state, amount: number) => (state.value += amount),
});
await old.propose(5);
await old.snapshot();
await old.propose(2);

const visits = await client.replicate("visits", {
  version: 2,
  initial: () => ({ today: 0, earlierDays: [] as number[] }),
  migrate: (state: { value: number }) => ({ today: state.value, earlierDays: [] }),
  apply(state, command: number | "next day") {
    if (command !== "next day") return (state.today += command);
    state.earlierDays.push(state.today);
    return (state.today = 0);
  },
});
await visits.propose("next day");
await visits.propose(1);
console.log("version 2:", await visits.read((state) => JSON.stringify(state)));
console.log("version 1:", await old.propose(1).catch((error: RaftError) => error.code));
await client.close();
