/** Adds 5 to a replicated counter, and prints the new value. */

import { RaftClient } from "raft-lan";

await using client = await RaftClient.connect({ cluster: "local" });
const counter = await client.replicate("counter", {
  initial: () => ({ value: 0 }),
  apply: (state, amount: number) => (state.value += amount),
});
console.log(await counter.propose(5));
