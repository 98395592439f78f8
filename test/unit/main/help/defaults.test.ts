/** Checks that the default that `--help` shows for an option is the value that the command uses. */

import { afterEach, describe, expect, it, vi } from "vitest";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import type { RaftCommand } from "../../../../src/cli/command.ts";
import { readBenchOptions } from "../../../../src/bench/commands/bench.ts";
import { readSimulateOptions } from "../../../../src/web/commands/simulate.ts";
import { readLogSettings } from "../../../../src/cli/output/logger.ts";
import { loadAllCommands } from "../../../../src/main/registry.ts";
import { readUpSettings } from "../../../../src/cli/up/node-options.ts";
import { RaftClient } from "../../../../src/client/client.ts";
import { DEFAULT_CALL_TIMEOUT_MS } from "../../../../src/client/timeouts.ts";
import { datagramSizeLimits } from "../../../../src/base/os/host.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { outcomeOf, parseLine } from "../../../support/cli/run-command.ts";

/** The arguments that each command requires before it connects to a cluster, by command name. */
const REQUIRED_ARGUMENTS: Readonly<Record<string, readonly string[]>> = {
  up: ["--id", "1"],
  send: ["hello"],
  simulate: ["--ui"],
  http: ["8080"],
  kv: ["get", "key"],
  key: ["revoke"],
  trim: ["--before", "5"],
  backup: ["/backup"],
  restore: ["/backup", "--id", "1"],
};

/**
 * Parses `argv` for `command`, and returns a value that changes whenever the effective value of
 * `option` changes.
 */
async function effectOf(command: RaftCommand, option: string, argv: readonly string[]) {
  // `raft lock` reads the TTL only if the command line includes a name.
  const positionals = option === "ttl" ? ["name"] : (REQUIRED_ARGUMENTS[command.name] ?? []);
  const parsed = await parseLine(command, [...positionals, ...argv]);
  if (parsed.type !== "ok") throw new Error(JSON.stringify(parsed));
  const args = new ArgumentReader(parsed.args, {});
  const context = fakeCommandContext(fakeHost(), [command.name], []);
  if (option === "timeout" || option === "ttl") {
    const connect = vi.spyOn(RaftClient, "connect").mockRejectedValue(new Error("no cluster"));
    const read = vi.spyOn(args, "read");
    await outcomeOf(command.run(args, context));
    if (option === "timeout")
      return connect.mock.lastCall?.[0]?.timeoutMs ?? DEFAULT_CALL_TIMEOUT_MS;
    return read.mock.results[read.mock.calls.findIndex(([name]) => name === option)]
      ?.value as unknown;
  }
  if (command.name === "bench") return readBenchOptions(args);
  if (command.name === "simulate") return readSimulateOptions(args, 0);
  const [{ initialVoters, timings, mtuBytes }] = readUpSettings(
    args,
    readLogSettings(args),
    context,
  ).nodes;
  return [
    initialVoters,
    timings,
    datagramSizeLimits(mtuBytes)({ host: "203.0.113.1", port: 7401 }),
  ];
}

const options = (await loadAllCommands()).flatMap((command) =>
  Object.entries(command.args).flatMap(([option, flag]) => {
    return flag.type === "string" ? [{ command, option, text: flag.defaultText }] : [];
  }),
);

afterEach(() => void vi.restoreAllMocks());

describe("option defaults in --help", () => {
  const numeric = options.flatMap(({ command, option, text }) => {
    const [, number, unit = ""] = /^(\d+)(ms|s)?(?:$|[,;])/.exec(text) ?? [];
    return number === undefined
      ? []
      : [[command.name, option, Number(number), unit, command] as const];
  });

  it("shows a numeric default for every --timeout option", () => {
    const timeouts = options.filter(({ option }) => option === "timeout");
    expect(timeouts.length).toBeGreaterThan(10);
    expect(numeric.filter(([, option]) => option === "timeout")).toHaveLength(timeouts.length);
  });

  it.each(numeric)(
    "shows the default that the command really uses (%s --%s: %d%s)",
    async (_name, option, number, unit, command) => {
      const effect = await effectOf(command, option, []);
      expect(await effectOf(command, option, [`--${option}=${number}${unit}`])).toEqual(effect);
      expect(await effectOf(command, option, [`--${option}=${number + 1}${unit}`])).not.toEqual(
        effect,
      );
    },
  );

  it("marks an option as required only if the command fails without that option", async () => {
    const required = options.filter(({ text }) => text.startsWith("required"));
    const names = required.map(({ command, option }) => `${command.name} --${option}`);
    expect(names).toEqual(["up --id", "trim --before", "restore --id"]);
    for (const { command, option } of required) {
      const args = new ArgumentReader({ _: command.name === "restore" ? ["/backup"] : [] }, {});
      const context = fakeCommandContext(fakeHost(), [command.name], []);
      expect((await outcomeOf(command.run(args, context))).error).toContain(`--${option}`);
    }
  });
});
