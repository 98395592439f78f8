/**
 * Builds the Dockerfile and runs the Compose file of build/container on a real Docker engine. The
 * images that they would download are replaced with programs of the host. Grafana does not run.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { type DockerFixture, noDockerReason, startDocker } from "../support/e2e/docker-fixture.ts";
import { until } from "../support/e2e/wait.ts";

const FOLDER = join(import.meta.dirname, "../../build/container");
const NODES = ["raft1", "raft2", "raft3"];
const NODE_CONTAINERS = `$(docker-compose ps --all --quiet ${NODES.join(" ")})`;
const ETCDCTL = "docker-compose run --rm -T --interactive=false etcdctl";
const POLLING = { timeout: 60_000, interval: 500 };

const missing = ["docker-compose", "etcdctl", "prometheus", "promtool", "curl"].find(
  (tool) => Bun.which(tool) === null,
);
if (missing !== undefined) console.warn(`skipped: the Compose file (there is no ${missing})`);

interface Service {
  readonly image: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly ports?: readonly { host_ip: string }[];
  readonly volumes: readonly { type: string; source: string; target: string }[];
}

const read = (path: string): string => readFileSync(join(FOLDER, path), "utf8");
const { panels } = JSON.parse(read("grafana/dashboard.json")) as {
  panels: { datasource: { uid: string }; targets: { expr: string }[] }[];
};

/** Returns the services of all profiles, as Compose resolves them. */
function resolveServices(): Record<string, Service> {
  const args = ["--profile", "*", "config", "--format", "json"];
  const json = execFileSync("docker-compose", args, { cwd: FOLDER, encoding: "utf8" });
  return (JSON.parse(json) as { services: Record<string, Service> }).services;
}

describe.skipIf(missing !== undefined)("the Compose file", () => {
  it("restricts every service, publishes only on loopback, and mounts files that exist", () => {
    for (const service of Object.values(resolveServices())) {
      expect(service).toMatchObject({ read_only: true, cap_drop: ["ALL"] });
      for (const port of service.ports ?? []) expect(port.host_ip).toBe("127.0.0.1");
      const files = service.volumes.filter(({ type }) => type === "bind");
      expect(files.filter(({ source }) => !existsSync(source))).toEqual([]);
    }
  });

  it("gives Grafana the dashboard and the data source that its panels name", () => {
    const { volumes, environment } = resolveServices()["grafana"]!;
    const { target } = volumes.find(({ source }) => source.endsWith("dashboard.json"))!;
    expect(environment["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"]).toBe(target);
    expect(Bun.YAML.parse(read("grafana/provider.yml"))).toMatchObject({
      providers: [{ options: { path: dirname(target) } }],
    });
    for (const { datasource } of panels)
      expect(Bun.YAML.parse(read("grafana/datasource.yml"))).toMatchObject({
        datasources: [datasource],
      });
  });

  it.skipIf(noDockerReason !== null)(
    "runs a monitored cluster that outlives its containers",
    { timeout: 400_000 },
    async () => {
      const docker = await startDocker(FOLDER);
      const services = resolveServices();
      await Promise.all([
        docker.createImage("base", ["sh", "bash", "install", "tail"]),
        docker.createImage(services["etcdctl"]!.image, ["etcdctl"]),
        docker.createImage(services["prometheus"]!.image, ["prometheus", "promtool"], 65_534),
      ]);
      const override = "services: { credentials: { build: { args: { BASE_IMAGE: base } } } }";
      await docker.run('echo "$1" >~/base.yaml', override);
      await docker.run("docker-compose -f compose.yaml -f ~/base.yaml up --build --wait");
      await docker.run("docker-compose up --wait prometheus");

      await checkAccess(docker);
      // Replace one node's container while the others run, as an upgrade does.
      await docker.run("docker-compose up --wait --no-deps --force-recreate raft1");
      await checkMonitoring(docker);
      await checkRestart(docker);
    },
  );
});

/** Writes the key "color" from another container, and checks the user and the published port. */
async function checkAccess({ run }: DockerFixture): Promise<void> {
  expect(await run(`${ETCDCTL} put color blue`)).toBe("OK");
  await run(`${ETCDCTL} endpoint health`);
  expect(await run("docker exec raft-raft2-1 raft kv get color")).toBe("blue");
  expect(await run("docker exec raft-raft1-1 tail -n 99 /proc/1/status")).toMatch(
    /^Name:\traft$[^]*^Uid:\t10001\t/m,
  );

  await run("docker-compose cp credentials:/certs ~/certs");
  const curl = "cd ~/certs; curl -fsS --cacert ca.crt https://127.0.0.1:23791/health";
  expect(await run(`${curl} --cert app.crt --key app.key`)).toContain('"true"');
  await expect(run(curl)).rejects.toThrow("curl: (");
}

/** Checks that Prometheus has the alert rules, and a number for every query of the dashboard. */
async function checkMonitoring({ run }: DockerFixture): Promise<void> {
  await run("docker exec raft-prometheus-1 promtool check config /etc/prometheus/prometheus.yml");
  const curl = "curl -fsS http://127.0.0.1:9090/api/v1";
  await expect.poll(() => run(`${curl}/rules`), POLLING).toContain("RaftNodeDown");
  const queries = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
  for (const query of ["sum(up) == 3", ...queries]) {
    const hasData = async (): Promise<boolean> => {
      const json = await run(
        `${curl}/query --data-urlencode "query=$1"`,
        query.replaceAll("$__rate_interval", "1m"),
      );
      const { data } = JSON.parse(json) as { data: { result: { value: [number, string] }[] } };
      if (data.result.some(({ value }) => Number.isFinite(Number(value[1])))) return true;
      // A latency has a value only if there was a request between two scrapes.
      await run(`${ETCDCTL} put load 1`);
      return false;
    };
    await until(`${query} returns a number`, hasData, POLLING.timeout, POLLING.interval);
  }
}

/** Stops two nodes, kills the third, and reads "color" from new containers at other addresses. */
async function checkRestart({ run }: DockerFixture): Promise<void> {
  const inspect = async (format: string): Promise<string[]> =>
    (await run(`docker inspect --format "$1" ${NODE_CONTAINERS}`, format)).split("\n");
  const addressFormat = "{{.NetworkSettings.Networks.raft_default.IPAddress}}";
  const oldAddresses = await inspect(addressFormat);
  const subnet = await run(
    "docker network inspect --format '{{(index .IPAM.Config 0).Subnet}}' raft_default",
  );

  await run("docker-compose stop --timeout 60 raft2 raft3");
  await expect(run("docker exec raft-raft1-1 raft-ready")).rejects.toThrow("503");
  await run("docker-compose kill raft1; docker wait raft-raft1-1");
  expect((await inspect("{{.State.ExitCode}}")).toSorted()).toEqual(["0", "0", "137"]);

  await run("docker-compose --profile monitoring down");
  await run(`docker network create --subnet ${subnet} occupied`);
  await run("docker-compose up --wait");
  expect(await inspect("{{.State.Health.Status}}")).toEqual(NODES.map(() => "healthy"));
  for (const address of await inspect(addressFormat)) expect(oldAddresses).not.toContain(address);
  expect(await run(`${ETCDCTL} get color --print-value-only`)).toBe("blue");
}
