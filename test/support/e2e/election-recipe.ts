/** Takes the examples for locks over HTTP from `raft help locks`, so that tests can run them. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { GatewayClient } from "./http-fixture.ts";

const GUIDE = readFileSync(join(import.meta.dirname, "../../../src/docs/locks.md"), "utf8");
const GUIDE_GATEWAY = "127.0.0.1:8080";

const [recipe = "", service = ""] = GUIDE.matchAll(/^```python\n(.*?)^```/gms).map(
  ([, code]) => code,
);

/** The Python module that the guide saves as `election.py`. */
export const ELECTION_RECIPE: string = recipe;
/** The Python program that uses `election.py`. */
export const ELECTION_SERVICE: string = service;

/** Saves `election.py` in `directory`, with the given gateways and the shortest TTL. */
export function saveElectionRecipe(directory: string, gateways: readonly GatewayClient[]): void {
  const hosts = gateways.map(({ port }) => `127.0.0.1:${port}`).join('", "');
  const code = recipe.replace(GUIDE_GATEWAY, hosts).replace("ttl=15s", "ttl=5s");
  writeFileSync(join(directory, "election.py"), code);
}

/** Returns the guide's shell command for a fenced write under `raft lock`. */
export function fencedCurlCommand({ port }: GatewayClient): string {
  return /^curl .*?(?=\n```)/ms.exec(GUIDE)![0].replace(GUIDE_GATEWAY, `127.0.0.1:${port}`);
}
