/** Tests that the diagnosis of an unreachable cluster suits its reader. */

import { describe, expect, it } from "vitest";
import { diagnoseUnreachable } from "../../../../src/client/status/diagnosis.ts";
import type { UnreachableDetails } from "../../../../src/client/types.ts";
import { type Diagnostic, formatDiagnostic } from "../../../../src/diagnostics/diagnostics.ts";
import { commandMessageContext } from "../../../../src/diagnostics/message-context.ts";
import { stub } from "../../../support/stub.ts";

const CONTEXT = commandMessageContext("shop");
const host = "10.0.0.9";
const DETAILS: UnreachableDetails = {
  cluster: "shop",
  interfaces: ["10.0.0.7"],
  methods: ["multicast"],
  seconds: 2,
  auth: "none",
  discovered: [],
  diagnostics: [],
};
const CLIENT_KEY = /keyFile or RAFT_KEY_FILE[^]*raft key client --cluster shop$/;

/** Each problem that discovery can report, and the text that a program must get for it. */
const PROBLEMS: readonly (readonly [Diagnostic, RegExp])[] = [
  [{ type: "key mismatch", host, cause: "no local key" }, CLIENT_KEY],
  [{ type: "key mismatch", host, cause: "different keys" }, CLIENT_KEY],
  [{ type: "key mismatch", host, cause: "client key rejected" }, CLIENT_KEY],
  [
    { type: "key mismatch", host, cause: "no remote key" },
    /give it the cluster key[^]*unauthenticatedKey\("shop"\)/,
  ],
  [{ type: "version mismatch", host, version: "newer" }, /version of the library/],
  [{ type: "multicast blocked", interface: "10.0.0.7", suggestedHost: host }, /option peers/],
  [{ type: "discovery failed", text: "cannot resolve the peer" }, /cannot resolve/],
];

describe("diagnoseUnreachable", () => {
  it.each<readonly [Partial<UnreachableDetails>, RegExp]>([
    ...PROBLEMS.map(([diagnostic, remedy]) => [{ diagnostics: [diagnostic] }, remedy] as const),
    [{}, /option peers/],
    [{ seconds: 0.005 }, /option timeoutMs/],
    [{ unrelatedClusterId: "0123" }, /RAFT_CLUSTER_ID/],
  ])("gives a program no advice for the command line (%j)", (changes, remedy) => {
    const { message } = diagnoseUnreachable({ ...DETAILS, ...changes }, CONTEXT);
    expect(message).toMatch(remedy);
    // A complete command may have flags, because the user runs it in a terminal.
    const prose = message.replaceAll(/^ +raft .*$/gm, "");
    expect(prose).not.toMatch(/--\w|executable|raft\.key|the command|restart/);
  });

  it("tells a program that means the demo to start it, and offers it no real cluster", () => {
    const discovered = [stub<UnreachableDetails["discovered"][number]>({ cluster: "shop" })];
    const details = { ...DETAILS, cluster: "local", discovered };
    const { message } = diagnoseUnreachable(details, commandMessageContext("local"));
    expect(message).toMatch(/raft up --local 3 --cluster local$/);
    expect(message).not.toContain("shop");
  });

  it.each(PROBLEMS)("gives a command the ordinary message (%j)", (diagnostic) => {
    const { message } = diagnoseUnreachable({ ...DETAILS, diagnostics: [diagnostic] }, CONTEXT, []);
    expect(message).toBe(formatDiagnostic(diagnostic, CONTEXT));
  });
});
