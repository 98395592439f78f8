/** Shows that replicas diverge if `apply` draws a random number, and how to avoid that. */

import { RaftClient, type StateMachine } from "raft-lan";

interface Lottery {
  winner: number;
}

const drawTicket = () => Math.floor(Math.random() * 1_000_000);

// Wrong: each replica runs apply, so each replica draws a ticket of its own.
const wrong: StateMachine<Lottery, "draw", number> = {
  initial: () => ({ winner: 0 }),
  apply: (state) => (state.winner = drawTicket()),
};

// Right: the proposer draws the ticket once, and the command carries it to every replica.
const right: StateMachine<Lottery, number, number> = {
  initial: () => ({ winner: 0 }),
  apply: (state, ticket) => (state.winner = ticket),
};

await using client = await RaftClient.connect({ cluster: "local" });

/** Starts two replicas, proposes one command, and prints the winner according to each replica. */
async function compare<C>(name: string, definition: StateMachine<Lottery, C, number>, command: C) {
  const first = await client.replicate(name, definition);
  const second = await client.replicate(name, definition);
  const a = await first.propose(command);
  const b = await second.read((state) => state.winner);
  console.log(`${name}: the replicas ${a === b ? "agree" : "disagree"}: ${a} and ${b}`);
}

await compare("wrong-lottery", wrong, "draw");
await compare("right-lottery", right, drawTicket());
