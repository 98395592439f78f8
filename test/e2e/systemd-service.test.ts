/**
 * The output of `raft up --print-systemd-unit` is pasted into a shell, and a real systemd runs the
 * service in a container. The container is never rebooted, and has no network manager, devices or
 * writable /sys. These tests therefore cannot show the effect of `WantedBy`,
 * `network-online.target`, `PrivateDevices`, `ProtectClock` and the `ProtectKernel*` directives.
 */
import { describe, expect, it } from "vitest";
import { until } from "../support/e2e/cluster-fixture.ts";
import {
  bootSystemd,
  connectContainers,
  noSystemdReason,
  type SystemdFixture,
} from "../support/e2e/systemd-fixture.ts";
import { partsOf, readDocument, sectionOf } from "../support/guides.ts";

/** Returns the indented commands of a message as a script. */
function commandsIn(message: string): string {
  return message.replaceAll(/^\S.*\n/gm, "");
}

/**
 * Installs the service by running the commands that `raft up --print-systemd-unit` suggests, and
 * waits until the cluster has a leader.
 */
async function install(host: SystemdFixture, flags: string): Promise<void> {
  const steps = await host.mustRun(`./raft up ${flags} --print-systemd-unit >/dev/null`);
  await host.mustRun(commandsIn(steps));
  await host.mustRun("sudo raft leader --wait --timeout 30s");
}

describe.skipIf(noSystemdReason !== null)("a node installed as a systemd service", () => {
  it("can be used by commands run as root, even though it runs in a sandbox", async () => {
    const host = await bootSystemd();
    await host.mustRun("./raft key new --cluster lab; (umask 077; echo secret >token)");
    await install(host, "--id 1 --size 1 --http 80 --http-token-file token --peers localhost");

    const node = "/proc/$(sudo systemctl show -P MainPID raft-lab-1)";
    const root = `${node}/root`;
    expect(await host.mustRun(`sudo ls ${root}/home`)).toBe("");
    expect((await host.run(`sudo touch ${root}/etc/raft/lab/x`)).output).toMatch("Read-only");
    const status = await host.mustRun(`sudo cat ${node}/status`);
    expect(status).toMatch(/^Uid:\s+(?!0\b|4242\b)\d+/m);
    expect(status).toMatch(/^CapBnd:\s+0+400\n.*\nNoNewPrivs:\s+1\nSeccomp:\s+2\n/m);
    const post = "curl -fsS --oauth2-bearer secret -d first http://127.0.0.1/log";
    await until("the gateway appends", async () => (await host.run(post)).code === 0);
    expect(await host.mustRun("sudo cat /run/services.log")).toContain("systemctl stop raft-lab-1");

    // The service's key file takes precedence over the original raft.key next to the executable.
    expect(await host.mustRun("sudo ./raft key rotate")).toContain("/etc/raft/lab/raft.key");
    // This succeeds only if the node has seen the new file from inside its sandbox.
    await host.mustRun("rm raft.key; sudo raft key rotate --finish");
    await host.mustRun("sudo systemctl restart raft-lab-1; sudo raft status --timeout 30s");
    for (const command of ["status", "wipe 1 --yes", "verify", "recover", "key show"]) {
      const { code, output } = await host.run(`raft ${command}`);
      const option = ["status", "verify", "key show"].includes(command) ? "" : " --cluster lab";
      expect(output).toContain(`\n      sudo raft ${command}${option}\n`);
      expect(code).toBe(2);
    }
    expect(await host.mustRun("sudo raft key show")).toContain("/etc/raft/lab/raft.key");

    await host.mustRun("sudo raft send --timeout 30s second; sudo raft backup /srv/backup");
    await host.mustRun("sudo raft stop; sudo raft verify");
    const start = "If it is a service, start the service.";
    const restart = "sudo systemctl restart raft-lab-1; sudo raft log --raw --timeout 30s";
    expect(await host.mustRun("sudo raft recover --yes")).toContain(start);
    expect(await host.mustRun(restart)).toBe("first\nsecond\n");

    await host.mustRun("sudo raft stop; sudo raft wipe 1 --yes");
    expect(await host.mustRun("sudo ls /var/lib/raft/lab/1")).toBe("");
    expect(await host.mustRun("sudo raft restore /srv/backup --id 1")).toContain(start);
    expect(await host.mustRun(restart)).toBe("first\nsecond\n");
  });

  it("keeps the log entries that it stored before the installation", async () => {
    const host = await bootSystemd();
    await host.mustRun("./raft up --id 1 --size 1 -d; ./raft send --timeout 30s first");
    await install(host, "--id 1");
    await host.mustRun("sudo raft send second");
    expect(await host.mustRun("sudo raft log --raw")).toBe("first\nsecond\n");

    await host.mustRun("sudo raft key rotate; sudo raft key rotate --finish");
    await host.mustRun("sudo systemctl restart raft-raft-1; sudo raft leader --wait --timeout 30s");
    expect(await host.mustRun("sudo raft status")).toContain("Authentication: cluster key");
    await host.mustRun("sudo raft stop; sudo raft wipe --yes");
    expect(await host.mustRun("sudo ls .local/state/raft/raft/1")).toBe("");
  });

  it("is not created empty beside a member in the home of the user or of root", async () => {
    const host = await bootSystemd();
    const remedyIn = (output: string): string => /as the service:\n +(.*)/.exec(output)![1]!;
    await host.mustRun("./raft up --id 1 --size 1 -d; ./raft send --timeout 30s first");
    await host.mustRun("./raft backup backup; ./raft stop");
    for (const sudo of ["", "sudo "]) {
      const { code, output } = await host.run(`${sudo}./raft up --id=2 --print-systemd-unit`);
      expect([code, remedyIn(output)]).toEqual([
        8,
        `${sudo}./raft up --print-systemd-unit --id 1 --cluster raft --data-dir /home/ana/.local/state/raft/raft/1`,
      ]);
    }

    // The user cannot see this data, so the refusal comes from the installation.
    const restored = await host.mustRun("./raft wipe --yes; sudo ./raft restore backup --id 1");
    expect(restored).toMatch(/The data is in \/root\S+\/raft\/1\./);
    const steps = await host.mustRun("./raft up --id 1 --print-systemd-unit >/dev/null");
    const { code, output } = await host.run(commandsIn(steps));
    expect(code).not.toBe(0);
    await host.mustRun(commandsIn(await host.mustRun(`${remedyIn(output)} >/dev/null`)));
    expect(await host.mustRun("sudo raft log --raw --timeout 30s")).toBe("first\n");
  });

  it("does not start if the disk with its data directory cannot be mounted", async () => {
    const host = await bootSystemd();
    const mountUnit = "/etc/systemd/system/srv-disk.mount";
    const lines = "[Mount] What=/srv/device Where=/srv/disk Options=bind";
    await host.mustRun(`set -f; printf '%s\\n' ${lines} | sudo tee ${mountUnit}`);
    await host.mustRun("sudo install -d -m 700 /srv/device; sudo systemctl start srv-disk.mount");
    await install(host, `--id 1 --size 1 --data-dir '/srv/disk/100% $a:b "c"'`);
    await host.mustRun("sudo raft send first; sudo systemctl stop srv-disk.mount");
    const read = "sudo systemctl start raft-raft-1; sudo raft log --raw --timeout 30s";
    expect(await host.mustRun(read)).toBe("first\n");

    await host.mustRun(`sudo systemctl stop srv-disk.mount; sudo rm ${mountUnit}`);
    await host.run("sudo systemctl daemon-reload; sudo systemctl start raft-raft-1");
    const result = "sudo systemctl show -P ExecMainStatus raft-raft-1";
    // systemd exits with 226 if it cannot set up the mounts of a service.
    await until("the start fails", async () => (await host.mustRun(result)) === "226\n");
    expect(await host.mustRun("sudo ls /srv/disk")).toBe("");
  });
});

describe.skipIf(noSystemdReason !== null)("the operations guide", () => {
  const guide = readDocument("src/docs/operations.md");
  /** Returns the first command of a section that starts with `start`, in a block or in the text. */
  const commandOf = (title: string, start: string): string => {
    const { codeBlocks, codeSpans } = partsOf(sectionOf(guide, title));
    const texts = [...codeBlocks.map(({ lines }) => lines.join("\n")), ...codeSpans];
    return texts.find((text) => text.startsWith(start)) ?? expect.fail(`no ${start} in ${title}`);
  };
  const installService = async (host: SystemdFixture, id: number, flags = ""): Promise<void> => {
    const print = commandOf("Run as a service", "(umask").replace("--id 1", `--id ${id} ${flags}`);
    const output = await host.mustRun(commandsIn(await host.mustRun(`${print} >/dev/null`)));
    expect(output).not.toMatch(/error|To install/);
  };

  it("restores a backup on three new machines that run as services", async () => {
    const [lost, ...machines] = await Promise.all([0, 1, 2, 3].map(() => bootSystemd()));
    await lost!.mustRun("./raft key new; for id in 1 2 3; do ./raft up --id $id -d; done");
    await lost!.mustRun("./raft send --timeout 30s first; ./raft kv put --timeout 30s color blue");
    await lost!.mustRun("./raft backup nas/raft; ./raft stop all");
    const archive = await lost!.mustRun("tar cz raft.key nas | base64");
    connectContainers(machines);
    for (const machine of machines) {
      await machine.mustRun(`echo '${archive}' | base64 -d | tar xz`);
      await machine.mustRun(
        "sudo mv raft /usr/local/bin; install -D -m 600 raft.key .config/raft/raft.key",
      );
    }

    const [first, second, third] = machines as [SystemdFixture, SystemdFixture, SystemdFixture];
    await installService(first, 1);
    await until("the service runs", async () =>
      /Waiting/i.test((await first.run("sudo raft status")).output),
    );
    await first.mustRun(commandOf("Restore a backup", "sudo systemctl stop"));
    const restore = commandOf("Restore a backup", "raft restore /").replace("/mnt/", "");
    expect(await first.mustRun(`sudo ${restore}`)).toContain(
      "The data is in /var/lib/raft/raft/1.",
    );
    await first.mustRun(commandOf("Restore a backup", "sudo systemctl enable"));
    await installService(second, 2, "--join-only");
    await installService(third, 3, "--join-only");
    const add = `sudo ${commandOf("Add the other nodes", "raft members add")} --timeout 30s`;
    expect(await first.mustRun(add)).toContain(
      "Added node 2 as a voter.\nAdded node 3 as a voter.",
    );

    await first.mustRun("sudo raft backup /srv/new-backup");
    await installService(first, 1, "--join-only");
    expect(await first.mustRun("sudo systemctl cat raft-raft-1")).toContain("--join-only");
    for (const [index, machine] of machines.entries()) {
      await until(
        "all is healthy",
        async () => (await machine.run("sudo raft status --check")).code === 0,
      );
      expect(await machine.mustRun(`sudo raft log --raw --node ${index + 1}`)).toBe("first\n");
      expect(await machine.mustRun("sudo raft kv get color --timeout 30s")).toBe("blue\n");
    }
    // The guide's options cause no warning, which would follow as a third paragraph.
    const status = await first.mustRun("sudo raft status");
    expect(status.split("\n\n"), status).toHaveLength(2);
    expect(status).not.toContain("problem");
    expect(await first.mustRun("sudo raft status --verbose")).toContain("/metrics");
  }, 240_000);
});
