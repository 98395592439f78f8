/** Formats a systemd unit for a node, and the commands that install it. Performs no I/O. */

import { dirname } from "node:path/posix";
import { shellQuote } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { serviceName } from "../../diagnostics/command-suggestions.ts";
import { ENV_FILE_VARIABLE, OFF } from "../../client/lookup/variables.ts";
import { SERVICE_USER } from "../host/paths.ts";

/** The settings from which a node's systemd unit is generated. All paths are absolute. */
export interface SystemdService {
  readonly id: NodeId;
  readonly cluster: string;
  /** The executable and its arguments. */
  readonly command: readonly string[];
  /** Environment variables, each as `NAME=VALUE`. */
  readonly environment: readonly string[];
  /** A file of further variables, which systemd reads at each start if it exists. */
  readonly environmentFile?: string;
  /** The directory in which other commands look for the service's data. */
  readonly stateDirectory: string;
  /**
   * The directory that holds the node's data. `stateDirectory` is either the same path or a
   * symbolic link to this directory.
   */
  readonly dataDirectory: string;
  /** The topmost parent of `dataDirectory` that the service's user may not enter, if any. */
  readonly closedParent: string | null;
  /** The directory for the service's key and other secrets. */
  readonly configDirectory: string;
  /** Whether the node binds a port below 1024. */
  readonly hasPrivilegedPort: boolean;
}

/** The steps that are needed on this machine before the systemd service can start. */
export interface InstallPreparation {
  /** The command that stops a node that is already using the data directory, or null. */
  readonly stopCommand: string | null;
  /** The copy to make of the executable. Null if the service can run the executable in place. */
  readonly executable: FileCopy | null;
  /** The copies to make of the key file, the HTTP token file and the TLS files. */
  readonly secrets: readonly FileCopy[];
}

/** A file that is copied to a place where the service can read it. */
export interface FileCopy {
  readonly from: string;
  readonly to: string;
}

/** Exit codes after which a restart would fail again: invalid usage and corrupt data. */
const PERMANENT_EXIT_CODES = [2, 7] as const;

const HARDENING = [
  "UMask=0077",
  "NoNewPrivileges=yes",
  "ProtectSystem=strict",
  "ProtectHome=tmpfs",
  "PrivateTmp=yes",
  "PrivateDevices=yes",
  "ProtectClock=yes",
  "ProtectControlGroups=yes",
  "ProtectHostname=yes",
  "ProtectKernelLogs=yes",
  "ProtectKernelModules=yes",
  "ProtectKernelTunables=yes",
  "ProtectProc=invisible",
  "RestrictNamespaces=yes",
  "RestrictRealtime=yes",
  "RestrictSUIDSGID=yes",
  "LockPersonality=yes",
  "# AF_NETLINK lists the network interfaces; AF_UNIX connects the node to its child processes.",
  "RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK AF_UNIX",
  "SystemCallArchitectures=native",
  "SystemCallFilter=@system-service",
  "SystemCallFilter=~@privileged",
  "SystemCallErrorNumber=EPERM",
  "# Do not add MemoryDenyWriteExecute, which breaks the JIT compiler, or ProcSubset=pid, which",
  "# hides the boot ID.",
];

/** Returns the text of the unit file, without a final newline. */
export function formatSystemdUnit(service: SystemdService): string {
  const { id, cluster, command, dataDirectory, environmentFile } = service;
  const [executable = ""] = command;
  const capabilities = service.hasPrivilegedPort ? "CAP_NET_BIND_SERVICE" : "";
  return [
    "[Unit]",
    `Description=raft node ${id} of cluster ${cluster}`,
    "Wants=network-online.target",
    "After=network-online.target",
    `RequiresMountsFor=${quote(dataDirectory)} ${quote(executable)}`,
    "StartLimitIntervalSec=0",
    "",
    "[Service]",
    `ExecStart=${command.map((argument) => quote(argument).replaceAll("$", "$$$$")).join(" ")}`,
    `Environment=${ENV_FILE_VARIABLE}=${OFF}`,
    ...service.environment.map((variable) => `Environment=${quote(variable)}`),
    ...(environmentFile === undefined ? [] : [`EnvironmentFile=-${environmentFile}`]),
    `User=${SERVICE_USER}`,
    `Group=${SERVICE_USER}`,
    ...storageDirectives(service),
    "# Only the node receives SIGTERM, so that it can drain its HTTP gateway and store service.",
    "KillMode=mixed",
    "# The node keeps running if the kernel kills one of those for lack of memory.",
    "OOMPolicy=continue",
    "Restart=on-failure",
    "RestartSec=10s",
    "# Do not restart after invalid usage (2) or corrupt data (7), because it would fail again.",
    `RestartPreventExitStatus=${PERMANENT_EXIT_CODES.join(" ")}`,
    "",
    `CapabilityBoundingSet=${capabilities}`,
    `AmbientCapabilities=${capabilities}`,
    ...HARDENING,
    "",
    "[Install]",
    "WantedBy=multi-user.target",
  ].join("\n");
}

function storageDirectives(service: SystemdService): readonly string[] {
  const { id, cluster, stateDirectory, dataDirectory, closedParent } = service;
  if (dataDirectory === stateDirectory)
    return [`StateDirectory=raft/${cluster}/${id}`, "StateDirectoryMode=0700"];
  // A bind mount makes the data directory visible to the service even inside a home directory. The
  // mount fails if the directory is missing, so the node never starts with empty data when its disk
  // is not mounted.
  return [
    ...(closedParent === null ? [] : [`TemporaryFileSystem=${quote(closedParent)}:ro`]),
    `BindPaths=${quote(dataDirectory)}`,
    `ReadWritePaths=${quote(dataDirectory)}`,
  ];
}

/** Returns shell commands, one per element, that install and start the service. */
export function formatInstallCommands(
  service: SystemdService,
  { stopCommand, executable, secrets }: InstallPreparation,
): readonly string[] {
  const { stateDirectory, dataDirectory, configDirectory, environment } = service;
  const name = serviceName(service.cluster, service.id);
  const owner = ["-o", SERVICE_USER, "-g", SERVICE_USER];
  // Link to the existing data instead of moving it, because a node whose data moves to another disk
  // can no longer vote.
  const linkData = [
    sudo("install", "-d", ...owner, "-m", "700", dataDirectory),
    sudo("chown", "-R", `${SERVICE_USER}:${SERVICE_USER}`, dataDirectory),
    sudo("install", "-d", dirname(stateDirectory)),
    sudo("ln", "-sfnT", dataDirectory, stateDirectory),
  ];
  const withEnvironment = environment.length === 0 ? [] : ["env", ...environment];
  const printUnit = sudo(...withEnvironment, ...service.command, "--print-systemd-unit");
  return [
    ...(stopCommand === null ? [] : [stopCommand]),
    sudo("systemd-sysusers", "--inline", `u ${SERVICE_USER} - raft /var/lib/raft`),
    ...(executable === null ? [] : [sudo("install", "-m", "755", executable.from, executable.to)]),
    sudo("install", "-d", ...owner, configDirectory),
    ...secrets.map(({ from, to }) => sudo("install", ...owner, "-m", "640", from, to)),
    ...(dataDirectory === stateDirectory ? [] : linkData),
    `${printUnit} | ${sudo("tee", `/etc/systemd/system/${name}.service`)} >/dev/null`,
    sudo("systemctl", "daemon-reload"),
    sudo("systemctl", "enable", name),
    sudo("systemctl", "restart", name),
  ];
}

function sudo(...argv: readonly string[]): string {
  return ["sudo", ...argv.map((argument) => shellQuote(argument))].join(" ");
}

/** Quotes one word for systemd, where % starts a specifier and a colon separates mount options. */
function quote(argument: string): string {
  const escaped = argument.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("%", "%%");
  return /^[\w@%+=,./-]+$/.test(escaped) ? escaped : `"${escaped}"`;
}
