/** The name and level of everything that a node or its servers log. Operators filter and alert
 *  on these names, so never rename one. src/docs/logging.md lists them with their meanings. */

import type { Diagnostic } from "../../diagnostics/diagnostics.ts";

/** The log levels, from the most severe to the least. */
export const LOG_LEVELS = ["error", "warn", "info", "debug"] as const;
/** A value of `--log-level`. */
export type LogLevel = (typeof LOG_LEVELS)[number];

/** The log formats. The layout of "text" depends on whether the output is a terminal. */
export const LOG_FORMATS = ["text", "json"] as const;
/** A value of `--log-format`. */
export type LogFormat = (typeof LOG_FORMATS)[number];

/** The level of each event. */
export const EVENT_LEVELS = {
  "node.started": "info",
  "node.ready": "info",
  "node.detached": "info",
  "node.already_running": "info",
  "node.stop_requested": "info",
  "node.signal_received": "info",
  "node.stopping": "info",
  "node.unclean_shutdown": "warn",
  "node.paused": "warn",
  "node.wrong_clock": "warn",
  "node.option_ignored": "warn",
  "node.env_file": "info",
  "node.local_only": "info",
  "node.id_in_use": "error",
  "process.failed": "error",
  "process.output": "warn",
  "process.lines_dropped": "warn",

  "bootstrap.waiting": "info",
  "bootstrap.completed": "info",
  "bootstrap.mixed_users": "warn",
  "bootstrap.not_initial_member": "warn",
  "bootstrap.members_mismatch": "error",
  "bootstrap.conflict": "error",

  "leader.elected": "info",
  "leader.following": "info",
  "leader.unreachable": "warn",
  "leader.stepped_down": "info",
  "leader.transfer_requested": "info",
  "leader.handing_over": "warn",
  "leader.transfer_started": "info",
  "leader.transfer_failed": "warn",
  "leader.timeout_changed": "info",
  "quorum.lost": "error",
  "quorum.restored": "info",

  "member.added": "info",
  "member.promoted": "info",
  "member.demoted": "info",
  "member.removed": "info",
  "member.replaced": "info",
  "member.list_changed": "info",
  "member.role_changed": "info",
  "member.joining": "info",
  "member.not_member": "warn",
  "member.data_mismatch": "warn",
  "member.data_copied": "warn",
  "member.wrong_id": "warn",
  "member.not_voting": "warn",
  "member.too_old": "warn",
  "admin.rejected": "warn",
  "admin.outcome_unknown": "warn",

  "peer.connected": "info",
  "peer.stopped": "info",
  "peer.unreachable": "warn",
  "peer.recovered": "info",
  "peer.undiscovered": "warn",
  "peer.duplicate_id": "warn",
  "peer.version_mismatch": "warn",
  "peer.key_mismatch": "warn",
  "peer.timing_mismatch": "warn",
  "peer.other_cluster": "warn",
  "peer.message_rejected": "warn",
  "peer.stalled": "warn",
  "peer.problem": "warn",

  "network.down": "warn",
  "network.up": "info",
  "network.port_in_use": "warn",
  "network.multicast_blocked": "warn",
  "network.discovery_failed": "warn",
  "network.peer_blocked": "warn",
  "network.leader_link_down": "warn",
  "network.follower_link_down": "warn",

  "retention.changed": "info",
  "retention.trimmed": "info",
  "retention.delayed": "info",
  "retention.blocked": "warn",
  "retention.clock_skew": "warn",
  "log.overwritten": "info",
  "log.trimmed": "info",
  "log.cleaned": "info",
  "kv.cleared": "info",
  "log.missing_entries": "warn",

  "storage.recovery": "warn",
  "storage.corrupt": "error",
  "storage.corrupt_header": "error",
  "storage.repaired": "warn",
  "storage.header_repaired": "warn",
  "storage.other_data_found": "warn",
  "disk.network_mount": "warn",
  "disk.sync_unsafe": "warn",
  "disk.filling": "warn",
  "disk.full": "error",
  "disk.space_available": "info",

  "cluster.origin": "info",
  "cluster.resumed": "info",
  "cluster.too_few_voters": "warn",
  "cluster.old_data": "warn",
  "cluster.replaced": "error",
  "cluster.replacement_unreachable": "error",
  "cluster.member_moved": "warn",
  "cluster.name_conflict": "error",

  "http.listening": "info",
  "http.insecure": "warn",
  "http.cluster_unavailable": "warn",
  "http.failed": "error",
  "http.restarting": "warn",

  "kv.listening": "info",
  "kv.serving": "info",
  "kv.insecure": "warn",
  "kv.port_released": "warn",
  "kv.start_blocked": "error",
  "kv.replica_stopped": "warn",
  "kv.snapshot_failed": "warn",
  "kv.limit_exceeded": "warn",
  "kv.request_failed": "error",
  "kv.failed": "error",
  "kv.restarting": "warn",

  "key.changed": "info",
  "key.file_rejected": "warn",

  "tls.loaded": "info",
  "tls.load_failed": "error",
  "tls.rejected": "warn",
  "tls.call_denied": "warn",
  "tls.destructive_call": "info",
  "tls.revoked": "info",
  "certificate.revoked": "info",
  "certificate.revocation_undone": "info",
  "tls.required": "warn",
  "tls.certificate_dates": "warn",

  "ui.listening": "info",
  "ui.continuing": "info",
  "ui.stopped": "info",
  "ui.log_readable": "warn",
  "ui.failed": "error",
  "ui.restarting": "warn",

  "service.down": "error",
  "service.warning": "warn",
  "store.loading": "info",
  "store.filling": "warn",
  "store.memory_low": "warn",
  "store.full": "error",

  "diagnostic.cleared": "info",
  "raft.message": "debug",
  "raft.state": "debug",
} as const satisfies Record<string, LogLevel>;

/** The stable name of a logged event, such as "quorum.lost". */
export type EventName = keyof typeof EVENT_LEVELS;

/**
 * The log events that report the start and the end of each diagnostic (a problem that a node has
 * detected).
 *
 * The end event is null if another event reports the end more precisely. For example, a follower
 * stops reporting an unreachable peer as soon as there is a leader, even if that peer is still
 * down.
 */
export const DIAGNOSTIC_EVENTS: Readonly<
  Record<Diagnostic["type"], readonly [start: EventName, end: EventName | null]>
> = {
  "version mismatch": ["peer.version_mismatch", "diagnostic.cleared"],
  "key mismatch": ["peer.key_mismatch", "diagnostic.cleared"],
  "key file rejected": ["key.file_rejected", "diagnostic.cleared"],
  "key rotation": ["key.changed", null],
  "multicast blocked": ["network.multicast_blocked", "diagnostic.cleared"],
  "discovery failed": ["network.discovery_failed", "diagnostic.cleared"],
  "peer blocked": ["network.peer_blocked", "diagnostic.cleared"],
  "not bootstrapped": ["bootstrap.waiting", null],
  "initial members mismatch": ["bootstrap.members_mismatch", "diagnostic.cleared"],
  "timing mismatch": ["peer.timing_mismatch", "diagnostic.cleared"],
  "cluster name mismatch": ["peer.other_cluster", null],
  undiscovered: ["peer.undiscovered", null],
  "no quorum": ["quorum.lost", null],
  unreachable: ["peer.unreachable", null],
  "leader link down": ["network.leader_link_down", "diagnostic.cleared"],
  "follower link down": ["network.follower_link_down", "diagnostic.cleared"],
  joining: ["member.joining", null],
  "member too old": ["member.too_old", "diagnostic.cleared"],
  "too few voters": ["cluster.too_few_voters", "diagnostic.cleared"],
  "clock skew": ["retention.clock_skew", "diagnostic.cleared"],
  "retention delayed": ["retention.delayed", null],
  "retention blocked": ["retention.blocked", "diagnostic.cleared"],
  "corrupt entries": ["storage.corrupt", "diagnostic.cleared"],
  "missing entries": ["log.missing_entries", "diagnostic.cleared"],
  "disk full": ["disk.full", "disk.space_available"],
  "disk filling": ["disk.filling", "diagnostic.cleared"],
  "service down": ["service.down", "diagnostic.cleared"],
  "service warning": ["service.warning", "diagnostic.cleared"],
  "certificate dates": ["tls.certificate_dates", "diagnostic.cleared"],
  "clock offset": ["node.wrong_clock", "diagnostic.cleared"],
  "clock set back": ["node.wrong_clock", "diagnostic.cleared"],
  "store loading": ["store.loading", null],
  "store unavailable": ["service.down", "diagnostic.cleared"],
  "store stopped": ["service.down", "diagnostic.cleared"],
  "store filling": ["store.filling", null],
  "store memory low": ["store.memory_low", null],
  "store full": ["store.full", "diagnostic.cleared"],
  "voting disabled": ["member.not_voting", "diagnostic.cleared"],
  stalled: ["peer.stalled", "diagnostic.cleared"],
  "corrupt log": ["storage.corrupt", "diagnostic.cleared"],
  "corrupt header": ["storage.corrupt_header", "diagnostic.cleared"],
  "headers repaired": ["storage.header_repaired", null],
  "node warning": ["peer.problem", "diagnostic.cleared"],
  "duplicate id": ["peer.duplicate_id", null],
  "id in use": ["node.id_in_use", null],
  "not initial member": ["bootstrap.not_initial_member", null],
  "non-member": ["member.not_member", null],
  "data mismatch": ["member.data_mismatch", null],
  "data copied": ["member.data_copied", null],
  "wrong id": ["member.wrong_id", null],
  "bootstrap declined": ["cluster.old_data", null],
  "older cluster": ["cluster.old_data", "diagnostic.cleared"],
  superseded: ["cluster.replaced", "diagnostic.cleared"],
  "successor missing": ["cluster.replacement_unreachable", "diagnostic.cleared"],
  "moved to successor": ["cluster.member_moved", "diagnostic.cleared"],
  "two clusters": ["cluster.name_conflict", "diagnostic.cleared"],
  "bootstrap conflict": ["bootstrap.conflict", "diagnostic.cleared"],
};
