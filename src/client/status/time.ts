/** Judges the clocks and the certificates of a whole cluster. Performs no I/O. */

import { CLIENT_CERTIFICATE_LIFETIME_MS, CLOCK_WARNING_MS } from "../../base/limits.ts";
import type { ClockOffsetDiagnostic, TimeDiagnostic } from "../../diagnostics/messages/time.ts";
import { diagnoseCertificates, diagnoseClockSetback } from "../../diagnostics/time-problems.ts";
import type { NodeReport } from "../../formats/status-report.ts";
import { memberReports } from "./reports.ts";
import type { ClusterStatus } from "../types.ts";

/** A member's report, with its clock and the time by which that is ahead of the client's clock. */
type TimedReport = NodeReport & { readonly wallMs: number; readonly offsetMs: number };

/** Returns the problems of the members' clocks, and then those of their certificates. */
export function diagnoseTime({
  nodes: rows,
  reports,
}: Pick<ClusterStatus, "nodes" | "reports">): readonly TimeDiagnostic[] {
  const members = memberReports(reports)
    .toSorted((a, b) => a.id - b.id)
    .flatMap((report) => {
      const row = rows.find(({ id, member }) => id === report.id && member !== "none");
      const [wallMs, offsetMs] = [report.clock?.wallMs, row?.clockOffsetMs ?? null];
      return wallMs === undefined || offsetMs === null ? [] : { ...report, wallMs, offsetMs };
    });
  const [first] = members;
  if (first === undefined) return [];
  const trueOffsetMs = likelyTrueOffsetMs(members.map(({ offsetMs }) => offsetMs));
  const differing = members.filter(({ offsetMs }) => Math.abs(offsetMs) > CLOCK_WARNING_MS);
  // The message about a service that is down already says if a certificate is the cause.
  const running = members.map(({ id, services }) => ({
    id,
    services: services?.filter(({ state }) => state !== "down"),
  }));
  return [
    ...diagnoseOffsets(differing, trueOffsetMs),
    ...diagnoseClockSetback(members.filter((member) => !differing.includes(member))),
    ...diagnoseCertificates(running, first.wallMs - first.offsetMs + trueOffsetMs),
  ];
}

/** Returns a clock or a certificate because of which clients fail, or undefined. */
export function findTimeFailure(
  status: Pick<ClusterStatus, "nodes" | "reports">,
): TimeDiagnostic | undefined {
  return diagnoseTime(status).find((found) => "isFailure" in found && found.isFailure);
}

/** Returns the median of the members' clocks and the client's. In a tie, the client's wins. */
function likelyTrueOffsetMs(offsetsMs: readonly number[]): number {
  const sorted = [0, ...offsetsMs].sort((a, b) => a - b);
  const [lowMs, highMs] = [sorted[(sorted.length - 1) >> 1]!, sorted[sorted.length >> 1]!];
  return Math.abs(lowMs) < Math.abs(highMs) ? lowMs : highMs;
}

/** Returns one diagnostic for each group of members whose clocks agree with each other. */
function diagnoseOffsets(
  members: readonly TimedReport[],
  trueOffsetMs: number,
): readonly ClockOffsetDiagnostic[] {
  const [first] = members;
  if (first === undefined) return [];
  const { wallMs: clockMs, offsetMs } = first;
  const group = members.filter((other) => Math.abs(other.offsetMs - offsetMs) <= CLOCK_WARNING_MS);
  const isFailure = group.some((member) => rejectsClients(member, offsetMs - trueOffsetMs));
  const others = members.filter((member) => !group.includes(member));
  return [
    { type: "clock offset", ids: group.map(({ id }) => id), clockMs, offsetMs, isFailure },
    ...diagnoseOffsets(others, trueOffsetMs),
  ];
}

/** Reports whether a node rejects valid certificates, given that its clock is `errorMs` ahead. */
function rejectsClients({ services = [] }: NodeReport, errorMs: number): boolean {
  if (Math.abs(errorMs) <= CLOCK_WARNING_MS) return false;
  return services.some(({ tls }) => {
    if (tls === null) return false;
    const usesOwnCa = tls.certificates.length === 0;
    if (usesOwnCa && errorMs >= CLIENT_CERTIFICATE_LIFETIME_MS) return true;
    return tls.dateRejection === (errorMs > 0 ? "expired" : "premature");
  });
}
