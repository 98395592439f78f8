/** Tests the validation of the command line of `raft kv`. */

import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import { kvCommand, readKvRequest } from "../../../../src/kv/commands/kv.ts";
import { parseLine } from "../../../support/cli/run-command.ts";

async function read(line: string) {
  const parsed = await parseLine(kvCommand, line.split(" "));
  if (parsed.type !== "ok") throw new Error(JSON.stringify(parsed));
  const args = new ArgumentReader(parsed.args, {});
  return {
    request: readKvRequest(args, { argv: line.split(" "), executable: "raft" }).request,
    problems: args.problems,
  };
}

describe("an unknown option of raft kv", () => {
  it.each([
    ["get k --rev=2", "--revision"],
    ["get k --endpoints 127.0.0.1:2379", "--peers HOST"],
    ["get k --etcd 2379", "needs no etcd port"],
    ["get k -w json", "use '--json'"],
    ["get k --print-value-only", "already prints only the value"],
    ["put -x 1", "starts with a dash"],
  ])("gets advice in the command line %j", async (line, advice) => {
    expect(JSON.stringify(await parseLine(kvCommand, line.split(" ")))).toContain(advice);
  });
});

describe("readKvRequest", () => {
  it.each([
    ["put k", "missing value"],
    ["put k two words", "Put quotes around"],
    ["put  v", "the key is empty"],
    ["put k \ufffd", "give - < FILE as the value"],
    ["delete --prefix", "missing key"],
    ["list a b", 'unexpected argument "b"'],
    ["get k backups/raft", "use --offline DIR"],
    ["watch k --revision 2", "use --from"],
    ["put k v --revision 2", "use --if-revision"],
    ["defrag k", 'unexpected argument "k"'],
    ["put k v --prefix", "--prefix can be used only with"],
    ["delete k --prefix --if-value v", "--prefix cannot be used with --if-value"],
    ["put k v --if-absent --if-revision 2", "--if-absent cannot be used with --if-revision"],
    ["get k --raw --json", "--raw cannot be used with --json"],
    ["delete k --prefix --end m", "--end can be used only with 'kv list'"],
    ["list --start a --start-base64 YQ==", "--start cannot be used with --start-base64"],
    ["list --start \ufffd", "Use --start-base64"],
    [
      "list jobs/ --end 2027",
      '--end must be a whole key that starts with the prefix, such as "jobs/2027"',
    ],
    ["list jobs/ --start m", "--start must be a whole key"],
    ["list --end=", "--end is empty"],
    ["list --start-base64 app/m", "expected base64"],
    ["import f --sync / --dry-run", "add --all-keys"],
    ["import f --sync app/ --all-keys", "--all-keys can be used only with"],
    ["import f --show-values", "--show-values needs --sync"],
    ["list --limit 0", "--limit"],
    ["put k v --ttl 60", "add a unit, such as 60s"],
    ["put k v --ttl 1s", "must be from 2s"],
    ["put k v --ttl 2500ms", "whole number of seconds"],
    ["put k v --ttl 1w", "the unit ms, s, m, h or d"],
    ["put k v --ttl 366d", "must be from 2s"],
    ["put k v --if-revision 0", "use --if-absent"],
    ["put -- k v --ttl 5s", 'Options must come before "--"'],
  ])("rejects the command line %j", async (line, problem) => {
    expect((await read(line)).problems).toEqual([expect.stringContaining(problem)]);
  });

  it.each([
    ["list", { key: "", isPrefix: true, revision: undefined }],
    ["list ", { key: "", isPrefix: true }],
    ["list app/ --revision 7", { key: "app/", isPrefix: true, revision: 7 }],
    ["list a/ --start-base64  --end=a/", { start: Buffer.of(), end: "a/" }],
    ["put k ", { value: "" }],
    ["put k -", { value: null }],
    ["put -- k -", { value: "-" }],
    ["put k v --ttl 5m", { ttlSeconds: 300 }],
    ["put k v --ttl 1.1h", { ttlSeconds: 3_960 }],
    ["put k v --ttl 1d", { ttlSeconds: 86_400 }],
    ["put -- -k --json", { key: "-k", value: "--json", format: "text" }],
    ["put k v --ttl 3000ms", { ttlSeconds: 3 }],
    ["delete k --if-value=", { condition: { ifValue: "" } }],
  ])("accepts the command line %j", async (line, request) => {
    expect(await read(line)).toMatchObject({ request, problems: [] });
  });
});
