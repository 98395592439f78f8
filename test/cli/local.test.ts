/** `raft up --local`: what several nodes say, as lines of one terminal, each happening once. */

import { expect, it } from "vitest";
import { Hints } from "../../src/explain/hints.ts";
import { createTeller } from "../../src/cli/up-local.ts";
import { at, peer, told } from "./context.ts";

it("nodes tell each happening once, and the next one again", () => {
  const lines: string[] = [];
  let wallMs = at(14, 5, 24);
  const tell = createTeller((line) => lines.push(line), { wallMs: () => wallMs });
  tell(2, "14:05:24  node 2 leads in term 1 (votes: 2, 1)");
  tell(1, "14:05:25  node 2 leads in term 1");
  tell(1, "14:05:25  node 3 leads in term 2");
  wallMs = at(15, 5);
  tell(1, "15:05:00  node 3 leads in term 2");
  expect(lines).toEqual([
    "2 | 14:05:24  node 2 leads in term 1 (votes: 2, 1)",
    "1 | 14:05:25  node 3 leads in term 2",
    "1 | 15:05:00  node 3 leads in term 2",
  ]);
});

it("nodes that are started together say nothing of their handshakes, and all else alike", () => {
  const opened = (id: number) =>
    ({
      type: "opened",
      version: "1.0.0",
      id,
      cluster: "local",
      address: { host: "127.0.0.1", port: 7_400 + id },
      auth: "key",
      dataDir: `/home/ana/lab/${id}`,
      past: null,
      portTaken: id === 2 ? 7_402 : null,
      networkDisk: false,
    }) as const;
  const said = [1, 2].map((id) => {
    const fact = { type: "not founded", ids: [3] } as const;
    const events = [
      opened(id),
      { type: "met", peer: peer(3) },
      { type: "fact", fact, seconds: 0 },
      { type: "ready" },
    ] as const;
    const moments = events.map((event) => [at(14, 5, 24), event] as const);
    return told(id, moments, new Hints("./raft", "", 3));
  });
  const text =
    "raft 1.0.0, 3 nodes of cluster local, key\ndata in /home/ana/lab (new)\n" +
    '14:05:24  ready: in another terminal ./raft send "hello"';
  expect(said).toEqual([text, text]);
});
