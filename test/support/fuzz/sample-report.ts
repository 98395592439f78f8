/**
 * Provides a status report that has every optional field. Its encoding is recorded in
 * test/unit/network/transport/golden.txt, so the values must not change.
 */

import type { NodeReport } from "../../../src/formats/status-report.ts";
import { hex16 } from "../transport/sample-hellos.ts";
import { bootstrapRecord, REPORT, storeState } from "./sample-frames.ts";

/** `T` without undefined at any depth, so that a new optional field needs a value. */
type Complete<T> = T extends object
  ? { [Key in keyof T]-?: Complete<Exclude<T[Key], undefined>> }
  : T;

/** A report that is valid, although no real node would have all these conditions together. */
export const FULL_REPORT: Complete<NodeReport> = {
  ...REPORT,
  predecessor: bootstrapRecord.predecessor,
  defaultLimitBytes: 256e6,
  electionTimeout: { currentMs: 900, configuredMs: 250, reason: "slow disk" },
  disk: {
    ...REPORT.disk,
    store: {
      headroomBytes: 1,
      limitBytes: 2,
      retention: { firstIndex: 3, retainedBytes: 4, isIncomplete: true },
    },
  },
  isInLocalCluster: true,
  isInsecure: true,
  awaitedSuccessor: hex16(0xdd),
  absentMemberId: 3,
  exclusion: "removed",
  peers: REPORT.peers.map((peer) => ({
    ...peer,
    successor: { clusterId: hex16(0xdd), userHost: "bia@lab-08" },
  })),
  health: {
    ...{ writePendingMs: 1, diverged: true, superseded: false, corrupt: true },
    ...{ corruptHeader: false, intactFrom: 2, format: 2_000_001 },
    stalledPeers: [{ id: 2, stalledMs: 3 }],
  },
  storeState,
  lastClientIndex: 41,
  commitLatency: { count: 6, sumMs: 7 },
  clock: { wallMs: 8, laterLogTimeMs: 9 },
  lastBackup: { index: 10, timeMs: 11, ageMs: 12 },
  keys: {
    ...{ current: "0a0b0c0d", previous: "none", file: "/k", isFileRejected: true },
    previousKeyHosts: ["10.0.0.9"],
    isFileOutdated: true,
    otherKeys: [{ id: 3, fingerprint: "01020304", hasLeader: false }],
  },
  services: [
    {
      ...{ kind: "store", address: "https://h:2379", state: "serving", problem: "p", restarts: 1 },
      warnings: ["w"],
      access: "certificate",
      checksUsers: true,
      tls: {
        certificates: [
          { file: "ca", subject: "CN=root", validFromMs: 1, validToMs: 2, isRequired: true },
        ],
        dateRejection: "expired",
        revocationsAt: { term: 3, index: 4 },
        previousKeyClients: ["app"],
      },
      store: {
        ...{ dataBytes: 1, quotaBytes: 2, isRefusingWrites: true, keys: 3, leases: 4 },
        ...{ watches: 5, memoryLimitBytes: 6 },
      },
      stoppedAt: { index: 7, restoreIndex: 6 },
    },
  ],
};
