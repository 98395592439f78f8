/** Lists the commands of the executable and loads them on demand. */

import type { ListedCommand, RaftCommand } from "../cli/command.ts";

interface CommandEntry extends Pick<ListedCommand, "summary"> {
  readonly load: () => Promise<RaftCommand>;
}

/**
 * All commands, in the groups and order of the help. A command's code is loaded only when it
 * is needed, so that startup stays fast. The summaries are here so that `raft --help` loads none.
 *
 * This table replaces citty's `subCommands`, which would parse the whole command line once more for
 * the parent command, discard the exit code, and load every command after a typo.
 */
const GROUPS: Readonly<Record<string, Readonly<Record<string, CommandEntry>>>> = {
  "Everyday commands": {
    up: {
      summary: "Start a node",
      load: async () => (await import("../cli/commands/up.ts")).upCommand,
    },
    send: {
      summary: "Append entries to the log",
      load: async () => (await import("../cli/commands/send.ts")).sendCommand,
    },
    log: {
      summary: "Print or follow the log",
      load: async () => (await import("../cli/commands/log.ts")).logCommand,
    },
    kv: {
      summary: "Read, write and watch the key-value store",
      load: async () => (await import("../kv/commands/kv.ts")).kvCommand,
    },
    lock: {
      summary: "Run a command while holding a cluster-wide lock",
      load: async () => (await import("../lock/commands/lock.ts")).lockCommand,
    },
    status: {
      summary: "Show the state of each node and the health of the cluster",
      load: async () => (await import("../cli/commands/status.ts")).statusCommand,
    },
    stop: {
      summary: "Stop a node",
      load: async () => (await import("../cli/commands/stop.ts")).stopCommand,
    },
  },
  "Learning Raft": {
    ui: {
      summary: "Watch the cluster in a browser, and replay its elections",
      load: async () => (await import("../web/commands/ui.ts")).uiCommand,
    },
    simulate: {
      summary: "Run a deterministic simulation with injected faults",
      load: async () => (await import("../web/commands/simulate.ts")).simulateCommand,
    },
    test: {
      summary: "Search for bugs in a Raft that you have written",
      load: async () => (await import("../web/commands/test.ts")).testCommand,
    },
  },
  "Cluster management": {
    members: {
      summary: "List, add, promote, remove or replace members",
      load: async () => (await import("../cli/commands/members.ts")).membersCommand,
    },
    leader: {
      summary: "Show the current leader",
      load: async () => (await import("../cli/commands/leader.ts")).leaderCommand,
    },
    "transfer-leader": {
      summary: "Transfer leadership to another voter",
      load: async () => (await import("../cli/commands/leader.ts")).transferLeaderCommand,
    },
    clusters: {
      summary: "List the clusters discovered on this network",
      load: async () => (await import("../cli/commands/clusters.ts")).clustersCommand,
    },
    key: {
      summary: "Manage the cluster key and client certificates",
      load: async () => (await import("../keys/commands/key.ts")).keyCommand,
    },
  },
  "Data management": {
    retention: {
      summary: "Show or set the retention policy",
      load: async () => (await import("../cli/commands/retention.ts")).retentionCommand,
    },
    trim: {
      summary: "Delete all entries before a given index",
      load: async () => (await import("../cli/commands/trim.ts")).trimCommand,
    },
    backup: {
      summary: "Back up the log incrementally to a directory",
      load: async () => (await import("../backup/commands/backup.ts")).backupCommand,
    },
    restore: {
      summary: "Create a new cluster from a backup",
      load: async () => (await import("../backup/commands/restore.ts")).restoreCommand,
    },
    recover: {
      summary: "Create a new cluster from a surviving node (may lose data)",
      load: async () => (await import("../backup/commands/recover.ts")).recoverCommand,
    },
    resume: {
      summary: "Return to the original cluster after a restore or recovery",
      load: async () => (await import("../backup/commands/resume.ts")).resumeCommand,
    },
    verify: {
      summary: "Check a data directory or backup for corruption",
      load: async () => (await import("../backup/commands/verify.ts")).verifyCommand,
    },
    wipe: {
      summary: "Delete the data of a stopped node",
      load: async () => (await import("../backup/commands/wipe.ts")).wipeCommand,
    },
  },
  Tools: {
    http: {
      summary: "Serve the HTTP API",
      load: async () => (await import("../http/commands/http.ts")).httpCommand,
    },
    bench: {
      summary: "Measure the throughput and latency of a running cluster",
      load: async () => (await import("../bench/commands/bench.ts")).benchCommand,
    },
    completion: {
      summary: "Print a shell completion script",
      load: async () => (await import("./completion.ts")).createCompletionCommand(loadAllCommands),
    },
    version: {
      summary: "Print version information",
      load: async () => (await import("../cli/commands/version.ts")).versionCommand,
    },
  },
};

const COMMANDS = new Map(Object.values(GROUPS).flatMap((group) => Object.entries(group)));

/** The headings of `raft --help`, each with the names and summaries of its commands. */
export const COMMAND_GROUPS = Object.entries(GROUPS).map(([title, group]) => {
  const commands = Object.entries(group).map(([name, { summary }]) => ({ name, summary }));
  return { title, commands };
});

/** The names of all commands. */
export const COMMAND_NAMES: readonly string[] = [...COMMANDS.keys()];

/** Loads the command with the given name. Returns null if there is no such command. */
export async function loadCommand(name: string): Promise<ListedCommand | null> {
  const entry = COMMANDS.get(name);
  return entry === undefined ? null : loadEntry(entry);
}

/** Loads all commands, which `raft help --all` and the shell completion need. */
export async function loadAllCommands(): Promise<readonly ListedCommand[]> {
  return Promise.all([...COMMANDS.values()].map(loadEntry));
}

async function loadEntry({ summary, load }: CommandEntry): Promise<ListedCommand> {
  return { ...(await load()), summary };
}
