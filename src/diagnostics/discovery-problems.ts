/**
 * Diagnoses why nodes cannot find each other, from the results of discovery. These functions serve
 * both a node that has no peers and a client that gets no response. Performs no I/O.
 */

import { isLoopback } from "../base/hosts.ts";
import type { NodeId } from "../base/types.ts";
import { relativeVersion } from "../discovery/beacon.ts";
import type { DiscoveryReport } from "../discovery/discovery.ts";
import { hasKeyTag, type ClusterKey } from "../transport/key.ts";
import type { Fact } from "./diagnostics.ts";
import type { FoundersSaid } from "./messages/bootstrap.ts";

/** The most telling first. */
export function networkFacts(report: DiscoveryReport, key: ClusterKey): readonly Fact[] {
  const facts = [...strangersOfOurName(report, key)];
  const [deaf] = report.multicastBlocked;
  if (deaf !== undefined)
    facts.push({ type: "own multicast unheard", interface: deaf, tryHost: elsewhere(report) });
  return [...facts, ...report.problems.map((text): Fact => ({ type: "problem", text }))];
}

/** Who was told to found with whom, what most were told first; several where they disagree. */
export function foundersSaid(
  nodes: readonly { readonly id: NodeId; readonly initialVoters: readonly NodeId[] }[],
): readonly FoundersSaid[] {
  const said = new Map<
    string,
    { readonly initialVoters: readonly NodeId[]; readonly by: NodeId[] }
  >();
  for (const { id, initialVoters: founders } of nodes.toSorted((a, b) => a.id - b.id)) {
    const group = said.get(founders.join()) ?? { initialVoters: founders, by: [] };
    said.set(founders.join(), group);
    group.by.push(id);
  }
  return [...said.values()].sort((a, b) => b.by.length - a.by.length);
}

/** Nodes of this cluster's name with another key or wire: one of each kind, as one node is heard
 *  once for each of its addresses. */
function strangersOfOurName(
  { discovered: heard }: DiscoveryReport,
  key: ClusterKey,
): Iterable<Fact> {
  const found = new Map<string, Fact>();
  for (const { beacon, address } of heard) {
    const version = relativeVersion(beacon);
    if (beacon.cluster !== key.cluster || (version === "same" && hasKeyTag(key, beacon.keyTag)))
      continue;
    const { host } = address;
    const both = key.node === null ? "client" : "both";
    const keyed = beacon.auth === key.auth ? both : beacon.auth === "key" ? "theirs" : "ours";
    const fact: Fact =
      version === "same"
        ? { type: "other key", host, keyed }
        : { type: "other version", host, version };
    const kind = version === "same" ? keyed : version;
    if (!found.has(kind)) found.set(kind, fact);
  }
  return found.values();
}

/** A machine that is not this one, heard in spite of everything. */
function elsewhere({ discovered: heard, interfaces }: DiscoveryReport): string | null {
  const other = heard.find(
    ({ address }) => !isLoopback(address.host) && !interfaces.includes(address.host),
  );
  return other?.address.host ?? null;
}
