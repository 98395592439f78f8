/** Runs nginx or HAProxy with the configuration from "Reverse proxies" in the HTTP guide. */

import { spawn } from "node:child_process";
import { mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { partsOf, readDocument, sectionOf } from "../guides.ts";
import { findCommand } from "../programs.ts";
import { type ProcessFixture, RunningProcess } from "./cluster-fixture.ts";
import { GatewayClient } from "./http-fixture.ts";
import { nginxArguments, nginxHttpConfiguration } from "./nginx.ts";

/**
 * Starts a proxy that runs until the test ends, and waits until a gateway is ready behind it. Only
 * the addresses differ from the guide. As the guide says, the gateways need a token.
 *
 * @param gatewayPorts - The ports of three gateways on this machine.
 * @param adapt - Changes the configuration, for example to imitate another version's defaults.
 */
export async function startGuideProxy(
  fixture: ProcessFixture,
  name: "nginx" | "haproxy",
  gatewayPorts: readonly number[],
  adapt = (configuration: string): string => configuration,
): Promise<GatewayClient> {
  const proxy = await GatewayClient.onFreePort();
  const { codeBlocks } = partsOf(sectionOf(readDocument("src/docs/http.md"), "Reverse proxies"));
  const text = adapt(codeBlocks.find(({ language }) => language === name)!.lines.join("\n"))
    .replace(/:?8000/, `127.0.0.1:${proxy.port}`)
    .replaceAll(/10\.0\.0\.(\d):8080/g, (_, id) => `127.0.0.1:${gatewayPorts[Number(id) - 1]}`);
  const directory = mkdtempSync(join(fixture.directory, name));
  const file = join(directory, "proxy.conf");
  const isNginx = name === "nginx";
  writeFileSync(file, isNginx ? nginxHttpConfiguration(text) : `global\n maxconn 100\n${text}\n`);
  const args = isNginx ? nginxArguments(directory, file) : ["-db", "-f", file];
  const running = new RunningProcess(spawn(findCommand(name)!, args, { stdio: "pipe" }));
  onTestFinished(() => running.kill());
  await proxy.ready();
  return proxy;
}
