/** Tests the validation of the command line of `raft kv`. */

import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import { kvCommand } from "../../../../src/cli/commands/kv.ts";
import { readKvRequest } from "../../../../src/cli/kv/request.ts";
import { parseLine } from "../../../support/cli/run-command.ts";

async function read(line: string) {
  const parsed = await parseLine(kvCommand, line.split(" "));
  if (parsed.type !== "ok") throw new Error(JSON.stringify(parsed));
  const args = new ArgumentReader(parsed.args, {});
  return { request: readKvRequest(args, "raft"), problems: args.problems };
}

describe("readKvRequest", () => {
  it.each([
    ["put k", "missing value"],
    ["put k two words", "Put quotes around"],
    ["put  v", "the key is empty"],
    ["put k \ufffd", "raft kv put KEY - < FILE"],
    ["delete --prefix", "missing key"],
    ["defrag k", 'unexpected argument "k"'],
    ["put k v --prefix", "--prefix can be used only with"],
    ["delete k --prefix --if-value v", "--prefix cannot be used with --if-value"],
    ["put k v --if-absent --if-revision 2", "--if-absent cannot be used with --if-revision"],
    ["get k --raw --json", "--raw cannot be used with --json"],
    ["put k v --ttl 60", "add a unit, such as 60s"],
    ["put k v --ttl 1s", "must be from 2s"],
    ["put k v --ttl 2500ms", "whole number of seconds"],
  ])("rejects the command line %j", async (line, problem) => {
    expect((await read(line)).problems).toEqual([expect.stringContaining(problem)]);
  });

  it.each([
    ["put k ", { value: "" }],
    ["put k -", { value: null }],
    ["put -- -k --json", { key: "-k", value: "--json", format: "text" }],
    ["put k v --ttl 3000ms", { ttlSeconds: 3 }],
    ["delete k --if-value=", { condition: { type: "value", value: "" } }],
  ])("accepts the command line %j", async (line, request) => {
    expect(await read(line)).toMatchObject({ request, problems: [] });
  });
});
