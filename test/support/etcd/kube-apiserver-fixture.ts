/** Runs the Kubernetes API server on etcd servers, and calls its REST API as an administrator. */
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "../../bench/free-ports.ts";
import { LanHost } from "../e2e/lan-fixture.ts";
import type { ProcessFixture } from "../e2e/process-fixture.ts";
import type { RunningProcess } from "../e2e/running-process.ts";
import { sleep, until } from "../e2e/wait.ts";

/** The time that the API server may take to start or to fail over on a busy machine. */
const TIMEOUT_MS = 150_000;
const RESUME_DELAY_MS = 250;

const missing = ["kube-apiserver", "kube-controller-manager"].find((name) => !Bun.which(name));

/** The reason why this machine cannot run the API server and its controllers, or null if it can. */
export const noKubeApiserverReason = missing === undefined ? null : `needs the ${missing} command`;
if (noKubeApiserverReason !== null) console.warn(`skipped: Kubernetes (${noKubeApiserverReason})`);

/** The fields of a Kubernetes object that the tests read. */
export interface KubernetesObject {
  /** `resourceVersion` is the etcd revision of the object's latest change. */
  readonly metadata: { readonly name: string; readonly resourceVersion: string };
  readonly data?: Readonly<Record<string, string>>;
  readonly status?: { readonly replicas?: number };
}

/** One line of the response to a watch request. */
export interface KubernetesEvent {
  readonly type: "ADDED" | "MODIFIED" | "DELETED" | "ERROR";
  readonly object: KubernetesObject;
}

/** One `kube-apiserver` process. It ends with the `ProcessFixture` that runs it. */
export class KubeApiserverFixture {
  readonly process: RunningProcess;
  readonly #fixture: ProcessFixture;
  readonly #url: string;
  /** The Unix socket that leads to the port, if the API server is in a network namespace. */
  #relay: string | null = null;
  #controllers: RunningProcess | null = null;
  readonly #token = randomUUID();

  private constructor(fixture: ProcessFixture, port: number, flags: readonly string[]) {
    const keyFile = join(fixture.directory, "service-account.key");
    const tokenFile = join(fixture.directory, "tokens.csv");
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    writeFileSync(keyFile, privateKey.export({ type: "sec1", format: "pem" }));
    writeFileSync(tokenFile, `${this.#token},admin,admin,system:masters\n`);
    this.#fixture = fixture;
    this.#url = `https://127.0.0.1:${port}`;
    const args = [
      "--bind-address=127.0.0.1",
      `--secure-port=${port}`,
      // The advertised address must not be a loopback address. RFC 5737 reserves this one.
      "--advertise-address=192.0.2.1",
      `--cert-dir=${join(fixture.directory, "certificates")}`,
      `--token-auth-file=${tokenFile}`,
      "--authorization-mode=RBAC",
      "--service-account-issuer=https://kubernetes.invalid",
      `--service-account-key-file=${keyFile}`,
      `--service-account-signing-key-file=${keyFile}`,
      "--service-cluster-ip-range=10.96.0.0/24",
    ];
    this.process = fixture.start([...args, ...flags], { program: "kube-apiserver" });
  }

  /** Starts the API server with additional `flags`, and waits until it reports that it is ready. */
  static async start(fixture: ProcessFixture, ...flags: string[]): Promise<KubeApiserverFixture> {
    const [port = 0] = await freePorts(1);
    const server = new KubeApiserverFixture(fixture, port, flags);
    if (fixture instanceof LanHost) server.#relay = await fixture.relayPort(port);
    await server.ready();
    return server;
  }

  /** Waits until `/readyz` succeeds, which includes checks of etcd and of the watch caches. */
  async ready(): Promise<void> {
    const formatFailure = () => `kube-apiserver is ready:\n${this.process.lines.join("\n")}`;
    const isReady = async () => {
      if (!this.process.isRunning) throw new Error(`ended before ${formatFailure()}`);
      return (await this.statusOf("GET", "/readyz").catch(() => null)) === 200;
    };
    await until(formatFailure, isReady, TIMEOUT_MS, 250);
  }

  /** The last warnings and errors of both programs, except for failed attempts to connect. */
  get logTail(): string {
    const tailOf = (running: RunningProcess | null) =>
      running?.lines.filter((line) => !/^I\d|createTransport/.test(line)).slice(-10) ?? [];
    return [this.process, this.#controllers].flatMap(tailOf).join("\n");
  }

  /** Kills the controllers and the API server. */
  async kill(): Promise<void> {
    await this.#controllers?.kill();
    await this.process.kill();
  }

  /**
   * Starts `kube-controller-manager` with the controllers that turn Deployments into Pods.
   *
   * @param electsLeader - Whether it holds a lease, and exits if it cannot renew that for 10 s.
   *   The fixture then restarts it, as a kubelet would.
   */
  startControllers(electsLeader = false): void {
    const path = join(this.#fixture.directory, "kubeconfig.json");
    const name = "test";
    const config = {
      clusters: [{ name, cluster: { server: this.#url, "insecure-skip-tls-verify": true } }],
      users: [{ name, user: { token: this.#token } }],
      contexts: [{ name, context: { cluster: name, user: name } }],
      "current-context": name,
    };
    writeFileSync(path, JSON.stringify(config));
    const args = [
      `--kubeconfig=${path}`,
      "--controllers=deployment,replicaset",
      "--secure-port=0",
      `--leader-elect=${electsLeader}`,
      // The default of 20 requests per second would cause no bursts.
      "--kube-api-qps=1000",
      "--kube-api-burst=1000",
    ];
    const running = this.#fixture.start(args, { program: "kube-controller-manager" });
    this.#controllers = running;
    void running.exited.then(({ signal }) => {
      if (signal !== null || !running.lines.some((line) => line.includes("election lost"))) return;
      console.warn("kube-controller-manager has lost its lease, and is restarted");
      this.startControllers(electsLeader);
    });
  }

  /** Sends a request, and returns the HTTP status of the response. */
  async statusOf(method: string, path: string, body?: object): Promise<number> {
    const response = await this.#fetch(method, path, body);
    await response.bytes();
    return response.status;
  }

  /** Returns the value of the first metric whose line matches `pattern`, or 0 if there is none. */
  async metric(pattern: RegExp): Promise<number> {
    const lines = (await (await this.#fetch("GET", "/metrics")).text()).split("\n");
    const line = lines.find((candidate) => pattern.test(candidate)) ?? "0";
    return Number(line.split(" ").at(-1));
  }

  /**
   * Returns the objects of a collection, and the revision at which they were read. Retries, because
   * a request fails if the API server sends it to a machine that has just lost power.
   */
  async list(path: string): Promise<{ items: KubernetesObject[]; revision: string }> {
    let text = "";
    const isListed = async () => {
      const response = await this.#fetch("GET", path);
      text = await response.text();
      return response.ok;
    };
    await until(() => `GET ${path} succeeds: ${text}`, isListed, TIMEOUT_MS);
    const list = JSON.parse(text) as KubernetesObject & { items: KubernetesObject[] };
    return { items: list.items, revision: list.metadata.resourceVersion };
  }

  /**
   * Watches a collection for changes after `revision`. Returns an array that grows as events
   * arrive. The watch is resumed only after the error "no leader", which a slow election on a busy
   * machine causes. The API server reports that error only for a resource without a watch cache.
   */
  watch(path: string, revision: string): KubernetesEvent[] {
    const events: KubernetesEvent[] = [];
    const collect = async (): Promise<void> => {
      const after = events.at(-1)?.object.metadata.resourceVersion ?? revision;
      const response = await this.#fetch("GET", `${path}?watch=true&resourceVersion=${after}`);
      let rest = "";
      for await (const text of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
        const lines = (rest + text).split("\n");
        rest = lines.pop() ?? "";
        for (const line of lines) {
          if (line.includes("etcdserver: no leader")) return sleep(RESUME_DELAY_MS).then(collect);
          events.push(JSON.parse(line) as KubernetesEvent);
        }
      }
    };
    collect().catch(() => {
      // The stream fails when the test kills the API server.
    });
    return events;
  }

  #fetch(method: string, path: string, body?: object): Promise<Response> {
    return fetch(`${this.#url}${path}`, {
      method,
      ...(this.#relay !== null && { unix: this.#relay }),
      headers: { authorization: `Bearer ${this.#token}`, "content-type": "application/json" },
      body: body === undefined ? null : JSON.stringify(body),
      // The API server signs its own certificate.
      tls: { rejectUnauthorized: false },
    });
  }
}
