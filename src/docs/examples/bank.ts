/** A replicated bank with a prompt. The program's argument is the name in the prompt. */

import { createInterface } from "node:readline";
import { RaftClient, RaftError, type StateMachine } from "raft-lan";

interface Bank {
  balances: Map<string, number>;
  /** The result of every transfer so far, by transfer ID. */
  results: Map<string, string>;
}

interface Transfer {
  type: "transfer";
  id: string;
  from: string;
  to: string;
  amount: number;
}

const definition: StateMachine<Bank, Transfer, string> = {
  initial: () => ({
    balances: new Map(Object.entries({ ana: 100, ben: 100 })),
    results: new Map(),
  }),
  apply(state, command) {
    // A later version of this program may add commands. Skipping one would corrupt this replica.
    if (command.type !== "transfer") throw new Error("unknown command");
    const earlier = state.results.get(command.id);
    if (earlier !== undefined) return `${earlier} (duplicate, not applied again)`;
    const result = moveMoney(state.balances, command);
    state.results.set(command.id, result);
    return result;
  },
  // JSON has no Map, so the snapshot has each one as an array of pairs.
  snapshot: ({ balances, results }) =>
    JSON.stringify({ balances: [...balances], results: [...results] }),
  restore(snapshot) {
    const { balances, results } = JSON.parse(snapshot);
    return { balances: new Map(balances), results: new Map(results) };
  },
};

function moveMoney(balances: Map<string, number>, { from, to, amount }: Transfer): string {
  const available = balances.get(from) ?? 0;
  if (!Number.isSafeInteger(amount) || amount <= 0) return "rejected: invalid amount";
  if (amount > available) return `rejected: ${from} has only ${available}`;
  balances.set(from, available - amount);
  balances.set(to, (balances.get(to) ?? 0) + amount);
  return `moved ${amount} from ${from} to ${to}`;
}

function formatBalances(state: Bank): string {
  return [...state.balances].map(([account, balance]) => `${account} ${balance}`).join(", ");
}

await using client = await RaftClient.connect({ cluster: "local" });
const bank = await client.replicate("bank", definition);

async function execute(line: string): Promise<string> {
  const [verb, id = "", from = "", to = "", amount] = line.trim().split(/\s+/);
  switch (verb) {
    case "transfer":
      return bank.propose({ type: "transfer", id, from, to, amount: Number(amount) });
    case "read":
      return bank.read(formatBalances);
    case "save":
      return `saved a snapshot at index ${await bank.saveSnapshot()}`;
    default:
      return "commands: transfer ID FROM TO AMOUNT, read, save, exit";
  }
}

const prompt = `${process.argv[2] ?? "bank"}> `;
const input = createInterface({ input: process.stdin });
process.stdout.write(prompt);
for await (const line of input) {
  if (line === "exit") break;
  try {
    console.log(await execute(line));
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    if (error.code === "OUTCOME_UNKNOWN") console.log("outcome unknown: retry with the same ID");
    else if (error.isRetryable) console.log(`failed without effect: ${error.code}`);
    else throw error;
  }
  process.stdout.write(prompt);
}
input.close();
