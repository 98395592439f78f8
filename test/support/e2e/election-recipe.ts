/** Reads `election.py` and the guide's examples for locks over HTTP, so that tests can run them. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { GatewayClient } from "./http-fixture.ts";

const DOCS = join(import.meta.dirname, "../../../src/docs");
const GUIDE = readFileSync(join(DOCS, "locks.md"), "utf8");
const GUIDE_GATEWAY = "127.0.0.1:8080";

/** The code of the Python module `election.py`. */
const ELECTION_RECIPE: string = readFileSync(join(DOCS, "examples/election.py"), "utf8");
/** The guide's Python program that uses `election.py`. */
export const ELECTION_SERVICE: string = /^```python\n(.*?)^```/ms.exec(GUIDE)![1]!;

/** The guide's lines with which that program starts if the gateways require a certificate. */
export const ELECTION_TLS: string = /^from election import tls\n.*?(?=^```)/ms.exec(GUIDE)![0];

/** Saves `election.py` in `directory`, with the given gateways. The default TTL is the shortest. */
export function saveElectionRecipe(
  directory: string,
  gateways: readonly GatewayClient[],
  { scheme = "", ttlSeconds = 5 } = {},
): void {
  const hosts = gateways.map(({ port }) => `${scheme}127.0.0.1:${port}`).join('", "');
  const code = ELECTION_RECIPE.replace(GUIDE_GATEWAY, hosts).replace(
    "TTL_SECONDS = 15",
    `TTL_SECONDS = ${ttlSeconds}`,
  );
  writeFileSync(join(directory, "election.py"), code);
}

/** Returns the guide's shell command for a fenced write under `raft lock`. */
export function fencedCurlCommand({ port }: GatewayClient): string {
  return /^curl .*?(?=\n```)/ms.exec(GUIDE)![0].replace(GUIDE_GATEWAY, `127.0.0.1:${port}`);
}
