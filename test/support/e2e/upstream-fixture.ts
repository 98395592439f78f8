/** Runs an nginx whose upstream "web" the example `update-nginx.sh` maintains. */

import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { root } from "../guides.ts";
import { writeExecutable } from "../programs.ts";
import { type ProcessFixture, until } from "./cluster-fixture.ts";
import { GatewayClient } from "./http-fixture.ts";
import { nginxArguments, nginxConfiguration } from "./nginx.ts";

/** An nginx that forwards every request to the upstream "web". */
export class UpstreamFixture {
  /** The directory that stands for /etc/nginx/conf.d. */
  readonly directory: string;
  /** The file with the upstream. */
  readonly file: string;
  readonly #machine: ProcessFixture;
  readonly #proxy: GatewayClient;

  /** Configures nginx, and puts it into the machine's PATH with `raft` and `update-nginx`. */
  static async create(machine: ProcessFixture): Promise<UpstreamFixture> {
    return new UpstreamFixture(machine, await GatewayClient.onFreePort());
  }

  private constructor(machine: ProcessFixture, proxy: GatewayClient) {
    this.#machine = machine;
    this.#proxy = proxy;
    const home = join(machine.directory, "upstream");
    this.directory = join(home, "conf.d");
    this.file = join(this.directory, "web.conf");
    mkdirSync(this.directory, { recursive: true });
    const configuration = join(home, "nginx.conf");
    // Only a master process can reload.
    const text = nginxConfiguration(proxy.port, "location / { proxy_pass http://web; }")
      .replace("master_process off;", "")
      .replace("access_log off;", `access_log off; include ${this.directory}/*;`);
    writeFileSync(configuration, text);
    const command = [Bun.which("nginx"), ...nginxArguments(home, configuration)].join(" ");
    writeExecutable(join(home, "nginx"), `#!/bin/sh\nexec ${command} "$@"\n`);
    symlinkSync(machine.executable, join(home, "raft"));
    symlinkSync(join(root, "src/docs/examples/update-nginx.sh"), join(home, "update-nginx"));
    machine.env["PATH"] = `${home}:${machine.env["PATH"]}`;
  }

  /** The addresses in the file, without the one that is marked as down. */
  get addresses(): string[] {
    const servers = readFileSync(this.file, "utf8").matchAll(/server (\S+);/g);
    return Array.from(servers, ([, address]) => address!);
  }

  /** Starts nginx without any instance. */
  async start(): Promise<void> {
    writeFileSync(this.file, "upstream web { server 127.0.0.1:1 down; }\n");
    const nginx = this.#machine.start([], { program: "nginx" });
    // SIGKILL would leave the workers running.
    onTestFinished(async () => void (await nginx.stop()));
    await this.untilServedBy(null);
  }

  /** Sends a request through nginx, and returns its status. */
  status(path: string): Promise<number> {
    return this.#proxy.status(path);
  }

  /** Waits until the instance `name` responds through nginx, or with null, until none does. */
  async untilServedBy(name: string | null, timeoutMs?: number): Promise<void> {
    const isServed = async (): Promise<boolean> => {
      const response = await this.#proxy.fetch("/");
      const text = await response.text();
      return name === null ? response.status === 502 : text === name;
    };
    const description = `nginx forwards to ${name ?? "no instance"}`;
    await until(description, () => isServed().catch(() => false), timeoutMs);
  }
}

/**
 * Starts an instance of a service that responds with its name, and returns its address. The
 * instance drops the connection of a request for /drop.
 */
export async function startInstance(name: string): Promise<string> {
  const server = createServer((request, response) => {
    if (request.url === "/drop") request.socket.destroy();
    else response.end(name);
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}
