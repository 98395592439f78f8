/**
 * Detects clocks that were set back, and certificates that are not valid or expire soon. A node's
 * log and `raft status` both use these rules. Performs no I/O.
 */

import { EXPIRY_WARNING_MS } from "../base/limits.ts";
import type { WallMs } from "../base/types.ts";
import type { CertificateReport, NodeReport } from "../formats/status-report.ts";
import type { CertificateDiagnostic, ClockSetbackDiagnostic } from "./messages/time.ts";

/** Returns a diagnostic if the clock of any of the nodes is earlier than its log. */
export function diagnoseClockSetback(
  nodes: readonly Pick<NodeReport, "id" | "clock">[],
): readonly ClockSetbackDiagnostic[] {
  const setBack = nodes.flatMap(({ id, clock }) =>
    clock === undefined || clock.laterLogTimeMs === null
      ? []
      : { id, clockMs: clock.wallMs, logTimeMs: clock.laterLogTimeMs },
  );
  if (setBack[0] === undefined) return [];
  const { clockMs, logTimeMs } = setBack[0];
  return [{ type: "clock set back", ids: setBack.map(({ id }) => id), clockMs, logTimeMs }];
}

/**
 * Returns one diagnostic for each certificate that needs attention at `nowMs`, however many ports
 * and nodes use it.
 */
export function diagnoseCertificates(
  nodes: readonly Pick<NodeReport, "id" | "services">[],
  nowMs: WallMs,
): readonly CertificateDiagnostic[] {
  const found = new Map<string, CertificateDiagnostic>();
  for (const { id, services = [] } of nodes)
    for (const { tls } of services)
      for (const certificate of tls?.certificates ?? []) {
        const state = stateOf(certificate, nowMs);
        if (state === null) continue;
        // One of several CAs may have no clients, so its failure needs a rejection as evidence.
        const isFailure =
          state !== "expiring" && (certificate.isRequired || tls?.dateRejection === state);
        const key = JSON.stringify(certificate);
        const earlier = found.get(key);
        found.set(key, {
          type: "certificate dates",
          ...certificate,
          ids: [...new Set([...(earlier?.ids ?? []), id])],
          state,
          isFailure: isFailure || earlier?.isFailure === true,
        });
      }
  return [...found.values()];
}

function stateOf(
  { validFromMs, validToMs }: CertificateReport,
  nowMs: WallMs,
): CertificateDiagnostic["state"] | null {
  if (nowMs > validToMs) return "expired";
  if (nowMs < validFromMs) return "premature";
  return nowMs > validToMs - EXPIRY_WARNING_MS ? "expiring" : null;
}
