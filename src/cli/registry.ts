/** Lists the commands of the executable and loads them on demand. */

import type { RaftCommand } from "./command.ts";

type CommandLoader = () => Promise<RaftCommand>;

/**
 * All commands, in the groups and order of `raft --help`. A command's code is loaded only when it
 * is needed, so that startup stays fast.
 *
 * This table replaces citty's `subCommands`, which would parse the whole command line once more for
 * the parent command, discard the exit code, and load every command after a typo.
 */
const GROUPS: Readonly<Record<string, Readonly<Record<string, CommandLoader>>>> = {
  "Basic commands": {
    up: async () => (await import("./commands/up.ts")).upCommand,
    send: async () => (await import("./commands/send.ts")).sendCommand,
    log: async () => (await import("./commands/log.ts")).logCommand,
    kv: async () => (await import("./commands/kv.ts")).kvCommand,
    status: async () => (await import("./commands/status.ts")).statusCommand,
    stop: async () => (await import("./commands/stop.ts")).stopCommand,
  },
  "Cluster management": {
    members: async () => (await import("./commands/members.ts")).membersCommand,
    leader: async () => (await import("./commands/leader.ts")).leaderCommand,
    "transfer-leader": async () => (await import("./commands/leader.ts")).transferLeaderCommand,
    clusters: async () => (await import("./commands/clusters.ts")).clustersCommand,
    key: async () => (await import("./commands/key.ts")).keyCommand,
  },
  "Data management": {
    retention: async () => (await import("./commands/retention.ts")).retentionCommand,
    trim: async () => (await import("./commands/trim.ts")).trimCommand,
    backup: async () => (await import("./commands/backup.ts")).backupCommand,
    restore: async () => (await import("./commands/restore.ts")).restoreCommand,
    recover: async () => (await import("./commands/recover.ts")).recoverCommand,
    resume: async () => (await import("./commands/resume.ts")).resumeCommand,
    verify: async () => (await import("./commands/verify.ts")).verifyCommand,
    wipe: async () => (await import("./commands/wipe.ts")).wipeCommand,
  },
  Coordination: {
    lock: async () => (await import("./commands/lock.ts")).lockCommand,
    once: async () => (await import("./commands/lock.ts")).onceCommand,
    consume: async () => (await import("./commands/lock.ts")).consumeCommand,
    "state-machine": async () => (await import("./commands/state-machine.ts")).stateMachineCommand,
  },
  Tools: {
    ui: async () => (await import("./commands/ui.ts")).uiCommand,
    http: async () => (await import("./commands/http.ts")).httpCommand,
    etcd: async () => (await import("./commands/etcd.ts")).etcdCommand,
    bench: async () => (await import("./commands/bench.ts")).benchCommand,
    simulate: async () => (await import("./commands/simulate.ts")).simulateCommand,
    completion: async () =>
      (await import("./commands/completion.ts")).createCompletionCommand(loadAllCommands),
    version: async () => (await import("./commands/version.ts")).versionCommand,
  },
};

const COMMANDS = new Map(Object.values(GROUPS).flatMap((group) => Object.entries(group)));

/** The headings of `raft --help`, each with the names of its commands. */
export const COMMAND_GROUPS = Object.entries(GROUPS).map(([title, group]) => {
  return { title, names: Object.keys(group) };
});

/** Alternative command names, each mapped to the name of the command that it runs. */
const ALIASES: Readonly<Record<string, string>> = { down: "stop" };

/** The names of all commands, without aliases. */
export const COMMAND_NAMES: readonly string[] = [...COMMANDS.keys()];

/** All names by which the user can invoke a command, including aliases. */
export const NAMES_AND_ALIASES: readonly string[] = [...COMMAND_NAMES, ...Object.keys(ALIASES)];

/** Loads the command with the given name or alias. Returns null if there is no such command. */
export async function loadCommand(nameOrAlias: string): Promise<RaftCommand | null> {
  const name = Object.hasOwn(ALIASES, nameOrAlias) ? ALIASES[nameOrAlias] : nameOrAlias;
  return (await COMMANDS.get(name ?? "")?.()) ?? null;
}

/** Loads all commands, which the help and the shell completion need. */
export async function loadAllCommands(): Promise<readonly RaftCommand[]> {
  return Promise.all([...COMMANDS.values()].map((load) => load()));
}
