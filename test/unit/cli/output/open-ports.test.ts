/** Tests what `raft status` says about ports that are more open than they seem. */

import { describe, expect, it } from "vitest";
import {
  diagnoseOpenPorts,
  noteInsecureNodes,
  notePublicMetrics,
} from "../../../../src/cli/output/open-ports.ts";
import type { NodeReport, ServiceReport } from "../../../../src/formats/status-report.ts";

type Port = readonly [
  ServiceReport["kind"],
  ServiceReport["access"],
  host?: string,
  checksUsers?: boolean,
];

/** Formats a cluster in which each node has the same port. */
function format(
  auths: readonly NodeReport["auth"][],
  [kind, access, host, checksUsers]: Port,
  diagnose = diagnoseOpenPorts,
): string {
  const services = [{ kind, access, checksUsers, address: `http://${host ?? "127.0.0.1"}:80` }];
  const reports = auths.map((auth, index) => ({ id: index + 1, auth, services }));
  return diagnose(reports as unknown as NodeReport[])
    .map(({ message }) => message)
    .join("\n");
}

describe("diagnoseOpenPorts", () => {
  it.each<[NodeReport["auth"][], Port, RegExp]>([
    [["key", "key"], ["store", "insecure"], /etcd port of nodes 1, 2 .* --etcd-insecure/],
    [["none"], ["store", "insecure"], /etcd port of node 1 .* --etcd-insecure/],
    [["key"], ["store", "local"], /^every user .* etcd port of node 1 without the cluster key$/],
    [["key"], ["http", "local", "0.0.0.0", false], /^every user .* HTTP port of node 1 /],
    [["key"], ["store", "local", "127.0.0.1", true], /^$/],
    [["key"], ["http", "local", "0.0.0.0", true], /^$/],
    [["key"], ["http", "token", "0.0.0.0"], /^$/],
    [["none"], ["http", "token"], /bypass the authentication of the HTTP port/],
    [["key", "none"], ["store", "certificate"], /bypass .* etcd port of nodes 1, 2 /],
    [["key"], ["http", "certificate", "0.0.0.0"], /^$/],
    [["key"], ["http", "token"], /^$/],
    [["none"], ["store", "local"], /^$/],
  ])("describes nodes with %j and the port %j", (auths, port, expected) => {
    expect(format(auths, port)).toMatch(expected);
  });
});

describe("noteInsecureNodes", () => {
  it("names only the nodes that run with --insecure and require no key", () => {
    const reports = [
      { id: 1, auth: "none" },
      { id: 2, auth: "key", isInsecure: true },
      { id: 3, auth: "none", isInsecure: true },
    ] as unknown as NodeReport[];
    expect(noteInsecureNodes(reports)[0]?.message).toMatch(/^--insecure is on for node 3, /);
    expect(noteInsecureNodes(reports.slice(0, 2))).toEqual([]);
  });
});

describe("notePublicMetrics", () => {
  it.each<[Port, RegExp]>([
    [["http", "token", "0.0.0.0"], /^anyone .* \/status and \/metrics$/],
    [["http", "certificate", "0.0.0.0"], /^$/],
    [["http", "token"], /^$/],
    [["http", "token", "[::]"], /^anyone /],
    [["http", "token", "[::1]"], /^$/],
  ])("describes the port %j", (port, expected) => {
    expect(format(["key"], port, notePublicMetrics)).toMatch(expected);
  });
});
