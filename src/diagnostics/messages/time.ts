/** Diagnostics for wrong clocks, and for the dates of an operator's certificates. */

import { formatNodes } from "../../base/lists.ts";
import type { NodeId, WallMs } from "../../base/types.ts";
import type { CertificateReport } from "../../formats/status-report.ts";
import { formatDuration } from "../durations.ts";
import { lines } from "../format.ts";
import type { MessageTable } from "../message-context.ts";

/** Any of the diagnostics that this file describes. */
export type TimeDiagnostic = ClockOffsetDiagnostic | ClockSetbackDiagnostic | CertificateDiagnostic;

/** Reports nodes whose clocks differ from the clock of the machine that asks for the status. */
export interface ClockOffsetDiagnostic {
  readonly type: "clock offset";
  readonly ids: readonly NodeId[];
  /** The time that the nodes' clocks show. */
  readonly clockMs: WallMs;
  /** The time by which their clocks are ahead. It is negative if they are behind. */
  readonly offsetMs: number;
  /** True if a TLS port of the nodes rejects valid client certificates as a result. */
  readonly isFailure: boolean;
}

/** Reports nodes whose clocks are earlier than an entry of the log. */
export interface ClockSetbackDiagnostic {
  readonly type: "clock set back";
  readonly ids: readonly NodeId[];
  /** The time that the nodes' clocks show. */
  readonly clockMs: WallMs;
  /** The newest timestamp in the log. */
  readonly logTimeMs: WallMs;
}

/** Reports an operator's certificate that is not valid, or that expires within 30 days. */
export interface CertificateDiagnostic extends CertificateReport {
  readonly type: "certificate dates";
  /** The nodes that use the certificate. */
  readonly ids: readonly NodeId[];
  readonly state: "expiring" | "expired" | "premature";
  /** True if clients already fail as a result. */
  readonly isFailure: boolean;
}

/** The highest time that a `Date` can hold. A report from another machine may exceed it. */
const MAX_DATE_MS = 8.64e15;

const CLOCK_EFFECTS =
  "Timestamps of entries, retention by age and the checks of certificates depend on the clocks.";
const SYNCHRONIZE_ADVICE =
  "Correct each wrong clock and keep it synchronized. No restart is needed.";

/** The function that formats the message of each diagnostic in this file. */
export const TIME_MESSAGES: MessageTable<TimeDiagnostic> = {
  // Both times are shown, because only the user can tell which of the two clocks is wrong.
  "clock offset": ({ ids, clockMs, offsetMs, isFailure }) =>
    lines(
      `${formatClocks(ids)} ${formatOffset(offsetMs)} ${offsetMs > 0 ? "ahead of" : "behind"} this machine's clock`,
      `The time is ${formatUtc(clockMs)} there, and ${formatUtc(clockMs - offsetMs)} on this machine.`,
      isFailure ? "As a result, valid client certificates are rejected there." : CLOCK_EFFECTS,
      SYNCHRONIZE_ADVICE,
    ),

  "clock set back": ({ ids, clockMs, logTimeMs }) =>
    lines(
      `${formatClocks(ids)} earlier than an entry of the log`,
      `The time is ${formatUtc(clockMs)} there, but the entry was written at ${formatUtc(logTimeMs)}.`,
      SYNCHRONIZE_ADVICE,
      "If the time is right, a clock was ahead when the entry was written. This message then ends after a week.",
    ),

  "certificate dates": ({ ids, file, subject, state, isRequired, validFromMs, validToMs }) => {
    const defect = {
      expiring: `expires at ${formatUtc(validToMs)}`,
      expired: `expired at ${formatUtc(validToMs)}`,
      premature: `is not valid before ${formatUtc(validFromMs)}`,
    }[state];
    const clients = isRequired ? "Clients" : "Clients with a certificate from this CA";
    const period = { expiring: "after that time", expired: "anymore", premature: "until then" };
    return lines(
      `the certificate ${subject === "" ? "without a subject" : `"${subject}"`} in --tls-${file} of ${formatNodes(ids)} ${defect}`,
      `${clients} cannot connect ${period[state]}.`,
      `Replace it in that file${isRequired ? "" : ", or remove it if no client needs it"}. No restart is needed.`,
    );
  },
};

/** Formats the size of an offset in whole minutes, so that a message's delay does not change it. */
function formatOffset(offsetMs: number): string {
  return formatDuration(Math.round(Math.abs(offsetMs) / 60_000) * 60_000);
}

function formatClocks(ids: readonly NodeId[]): string {
  return ids.length === 1
    ? `the clock of ${formatNodes(ids)} is`
    : `the clocks of ${formatNodes(ids)} are`;
}

/** Formats a time of any year, such as "2026-11-14 14:05 UTC". */
function formatUtc(wallMs: WallMs): string {
  const date = new Date(Math.max(-MAX_DATE_MS, Math.min(MAX_DATE_MS, wallMs)));
  return date.toISOString().replace(/T(\d\d:\d\d).*/, " $1 UTC");
}
