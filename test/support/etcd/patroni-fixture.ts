/**
 * Runs Patroni and PostgreSQL on three hosts of a simulated LAN. Each Patroni reaches three etcd
 * servers over mutual TLS, which run on the same hosts or on three others.
 *
 * The fixture tries to write to all three databases for as long as it runs, so it notices if two of
 * them act as the primary at the same time.
 */
import { SQL, YAML } from "bun";
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "vitest";
import { createLan, type LanHost, noLanReason } from "../e2e/lan-fixture.ts";
import { mustRun, type RunOptions } from "../e2e/process-fixture.ts";
import type { RunningProcess } from "../e2e/running-process.ts";
import { sleep, until } from "../e2e/wait.ts";
import { temporaryDirectory } from "../temporary-directory.ts";
import { LanEtcdFixture, listingOf } from "./lan-etcd-fixture.ts";

/** The TTL of the primary's lease, in seconds. Patroni's documented minimum is 20. */
export const TTL_SECONDS = 20;

/**
 * Patroni's timings, in seconds. `ttl` and `loop_wait` determine how long a failover takes, and are
 * at their minimum. `retry_timeout` leaves room for a busy machine, within Patroni's rule that
 * `loop_wait + 2 * retry_timeout <= ttl`. Failsafe mode is off, because it would hide an outage of
 * the etcd server.
 */
const DYNAMIC_SETTINGS = { ttl: TTL_SECONDS, loop_wait: 1, retry_timeout: 9, failsafe_mode: false };

/** The time that a bootstrap, a failover or a rewind may take on a busy machine. */
const STEP_TIMEOUT_MS = 120_000;
const WRITE_INTERVAL_MS = 100;
/** The number of lines of each log that a failed test prints. */
const LOG_TAIL_LINES = 25;
/** Lines that repeat too often to be worth printing, and the continuations of long messages. */
const ROUTINE_LINE = /no action\.|Lock owner:|the database system is|(^|\] )\s/;

const POSTGRES_VERSIONS_DIRECTORY = "/usr/lib/postgresql";
/** The directory with the programs of PostgreSQL, or undefined if it is not installed. */
export const postgresBinDirectory = findPostgres();

/** The reason why this machine cannot run Patroni, or null if it can. */
export const noPatroniReason = noLanReason ?? findMissingProgram();
if (noPatroniReason !== null) console.warn(`skipped: Patroni (${noPatroniReason})`);

function findPostgres(): string | undefined {
  if (!existsSync(POSTGRES_VERSIONS_DIRECTORY)) return undefined;
  return readdirSync(POSTGRES_VERSIONS_DIRECTORY)
    .map((version) => join(POSTGRES_VERSIONS_DIRECTORY, version, "bin"))
    .findLast((directory) => existsSync(join(directory, "postgres")));
}

function findMissingProgram(): string | null {
  const missing = ["patroni", "setpriv", "unshare"].find((name) => Bun.which(name) === null);
  if (missing !== undefined) return `needs the ${missing} command`;
  return postgresBinDirectory === undefined ? "needs the Debian package postgresql" : null;
}

/**
 * Runs a program as the user postgres, because PostgreSQL refuses to run as root. PostgreSQL
 * detaches from Patroni, so both get their own PID and IPC namespaces. The kernel then removes all
 * of their processes and shared memory when the wrapper is killed, or when the test runner dies.
 */
const AS_POSTGRES = [
  "setpriv --pdeathsig KILL",
  "unshare --pid --ipc --fork --kill-child --mount-proc",
  "setpriv --reuid postgres --regid postgres --clear-groups --pdeathsig KILL",
].flatMap((command) => command.split(" "));

/** The parts of Patroni's configuration file that the fixture extends. */
interface PatroniConfiguration {
  readonly restapi: object;
  readonly postgresql: { readonly pg_hba: readonly string[] };
  readonly bootstrap: { readonly dcs: object };
}

/**
 * Returns the configuration that `raft help etcd` recommends, so that the tests verify it.
 *
 * @param directory - The directory that contains the certificate files.
 * @param scope - The name of the Patroni cluster, and of its certificate.
 */
function readRecipe(directory: string, scope: string): PatroniConfiguration {
  const recipe = listingOf("PostgreSQL failover with Patroni", "etcd3:")
    .replace("scope: main", `scope: ${scope}`)
    .replaceAll("/patroni/patroni.", `/patroni/${scope}.`);
  return YAML.parse(recipe.replaceAll("/etc/patroni", directory)) as PatroniConfiguration;
}

/** One machine with Patroni and PostgreSQL. */
export class DatabaseMachine {
  readonly host: LanHost;
  /** The name of the machine in the Patroni cluster. */
  readonly name: string;
  /** The directory for the configuration, the data and the socket of PostgreSQL. */
  readonly #directory: string;
  readonly #patroniStarts: RunningProcess[] = [];
  #connection: SQL | null = null;

  constructor(host: LanHost, parentDirectory: string, scope: string) {
    this.host = host;
    this.name = `db${host.id}`;
    this.#directory = join(parentDirectory, this.name);
    mkdirSync(this.#directory);
    writeFileSync(this.#configurationPath, JSON.stringify(this.#configuration(scope)));
  }

  /** Everything that Patroni and PostgreSQL have logged on this machine. */
  get patroniLog(): string[] {
    return this.#patroniStarts.flatMap(({ lines }) => lines);
  }

  /** Starts Patroni, which starts PostgreSQL. */
  startPatroni(): void {
    this.#patroniStarts.push(this.host.start([this.#configurationPath], this.#options("patroni")));
  }

  /** Kills Patroni and PostgreSQL. */
  async killPatroni(): Promise<void> {
    await this.#patroniStarts.at(-1)?.kill();
  }

  /** Returns the version of Patroni, such as "3.0.2". */
  async patroniVersion(): Promise<string> {
    const output = await this.host.mustRun(["--version"], this.#options("patroni"));
    return output.replace("patroni", "").trim();
  }

  /** Runs a `patronictl` command that must succeed, and returns its output. */
  patronictl(...args: string[]): Promise<string> {
    const options = { ...this.#options("patronictl"), timeoutMs: STEP_TIMEOUT_MS };
    return this.host.mustRun(["--config-file", this.#configurationPath, ...args], options);
  }

  /** Simulates a power failure. The machine sends no further packet, and all its processes die. */
  async powerOff(): Promise<void> {
    this.host.setLinkUp(false);
    await Promise.all([...this.host.nodes.map((node) => node.kill()), this.killPatroni()]);
  }

  /** Starts the machine again after `powerOff`. */
  powerOn(): void {
    this.host.setLinkUp(true);
    for (const id of this.host.ids) this.host.restart(id);
    this.startPatroni();
  }

  /**
   * Runs one SQL statement through PostgreSQL's Unix socket, which a partition does not affect.
   *
   * @returns The rows, or null if the database is down or rejects the statement.
   */
  async query<Row>(statement: string): Promise<Row[] | null> {
    const path = join(this.#directory, ".s.PGSQL.5432");
    if (!existsSync(path)) return null;
    this.#connection ??= new SQL({ path, username: "postgres", database: "postgres", max: 1 });
    try {
      return await this.#connection.unsafe<Row[]>(statement);
    } catch (error) {
      const isFromServer = error instanceof SQL.PostgresError && error.severity === "ERROR";
      if (!isFromServer) await this.disconnect();
      return null;
    }
  }

  /** Closes the connection that `query` uses. */
  async disconnect(): Promise<void> {
    const connection = this.#connection;
    this.#connection = null;
    await connection?.close({ timeout: 0 });
  }

  get #configurationPath(): string {
    return join(this.#directory, "patroni.yml");
  }

  #options(program: string): RunOptions {
    const env = { HOME: this.#directory, XDG_CONFIG_HOME: this.#directory, LANG: "C.UTF-8" };
    return { program, wrapper: AS_POSTGRES, cwd: this.#directory, env };
  }

  /** Returns the recipe with this machine's name, address and paths, and with short timings. */
  #configuration(scope: string): object {
    const recipe = readRecipe(dirname(this.#directory), scope);
    return {
      ...recipe,
      name: this.name,
      restapi: { ...recipe.restapi, connect_address: `${this.host.address}:8008` },
      bootstrap: { dcs: { ...recipe.bootstrap.dcs, ...DYNAMIC_SETTINGS }, initdb: ["no-sync"] },
      postgresql: {
        ...recipe.postgresql,
        connect_address: `${this.host.address}:5432`,
        data_dir: join(this.#directory, "data"),
        bin_dir: postgresBinDirectory,
        pg_hba: [...recipe.postgresql.pg_hba, "local all postgres trust"],
        basebackup: ["no-sync", { checkpoint: "fast" }],
        parameters: {
          unix_socket_directories: this.#directory,
          // The default creates files in /dev/shm, which would remain after a kill.
          dynamic_shared_memory_type: "sysv",
          shared_buffers: "16MB",
          fsync: "off",
          // The replicas reject ten writes per second, which would flood the log.
          log_min_messages: "fatal",
          log_min_error_statement: "panic",
        },
      },
    };
  }
}

/** A write that a database accepted. */
interface AcceptedWrite {
  readonly machine: DatabaseMachine;
  /** The time at which PostgreSQL executed the write, as Unix time in seconds. */
  readonly time: number;
}

/** A Patroni cluster of three machines, which is removed when the test ends. */
export class PatroniFixture {
  readonly machines: readonly DatabaseMachine[];
  readonly raft: LanEtcdFixture;
  /** The name of the Patroni cluster, and of its certificate, which allows only its keys. */
  readonly scope: string;
  /** The directory of the certificates. */
  readonly directory: string;
  readonly #writes: AcceptedWrite[] = [];
  #isEnded = false;

  /**
   * @param place - 3 if each database shares its host with a node, or 6 if none does. Or a running
   *   fixture with 6, in which case this second Patroni cluster runs on the hosts of its nodes.
   */
  constructor({ onTestFinished, task }: TestContext, place: 3 | 6 | PatroniFixture = 3) {
    // The hooks run in reverse order, so the directory is deleted after the processes are gone.
    const isFirst = typeof place === "number";
    this.directory = isFirst ? temporaryDirectory("patroni", onTestFinished) : place.directory;
    this.scope = isFirst ? "main" : "second";
    const hosts = isFirst ? createLan(place, onTestFinished) : place.raft.hosts;
    this.raft = isFirst ? new LanEtcdFixture(hosts) : place.raft;
    this.machines = hosts
      .slice(-3)
      .map((host) => new DatabaseMachine(host, this.directory, this.scope));
    onTestFinished(async () => {
      this.#isEnded = true;
      if (task.result?.state === "fail") console.error(this.#formatLogs());
      await Promise.all(this.machines.map((machine) => machine.disconnect()));
    });
  }

  /**
   * The names of the machines that have accepted writes, in order. A name is added whenever a write
   * is accepted by a different machine than the previous write. Two simultaneous primaries
   * therefore appear as alternating names.
   */
  get primaryHistory(): string[] {
    const names = this.#writes.toSorted((a, b) => a.time - b.time).map((w) => w.machine.name);
    return names.filter((name, i) => name !== names[i - 1]);
  }

  /** Starts everything, and waits until both replicas follow the primary. Returns the primary. */
  async start(): Promise<DatabaseMachine> {
    const { scope, directory } = this;
    if (scope === "main") await this.raft.start();
    await this.raft.issueCertificate(scope, directory, "--prefix", `/service/${scope}/`);
    const files = [
      "ca.crt",
      `${scope}.crt`,
      `${scope}.key`,
      ...this.machines.map(({ name }) => name),
    ];
    mustRun("chown", ["-R", "postgres:postgres", ...files.map((file) => join(directory, file))]);
    mustRun("chown", ["postgres:postgres", directory]);
    for (const machine of this.machines) machine.startPatroni();
    await this.waitUntil("Patroni has created a primary", async () => {
      const statement = "create table if not exists writes (machine text, time float8)";
      const results = await Promise.all(this.machines.map((machine) => machine.query(statement)));
      return results.some((rows) => rows !== null);
    });
    for (const machine of this.machines) void this.#keepWriting(machine);
    const primary = await this.waitForPrimary(this.machines);
    await this.waitForReplication(primary);
    return primary;
  }

  /** Returns the host of the etcd server that the Patroni on `machine` currently uses. */
  serverOf(machine: DatabaseMachine): LanHost {
    const selection = machine.patroniLog.findLast((line) => line.includes("Selected new etcd"));
    const host = this.raft.hosts.find(({ address }) => selection?.includes(`//${address}:`));
    if (host === undefined) throw new Error(`${machine.name} uses no known server: ${selection}`);
    return host;
  }

  /** Returns the two machines other than `excluded`. */
  machinesExcept(excluded: DatabaseMachine): [DatabaseMachine, DatabaseMachine] {
    const others = this.machines.filter((machine) => machine !== excluded);
    return others as [DatabaseMachine, DatabaseMachine];
  }

  /** Waits until one of `candidates` accepts a new write, and returns that machine. */
  async waitForPrimary(candidates: readonly DatabaseMachine[]): Promise<DatabaseMachine> {
    const startTime = Date.now() / 1_000;
    const names = candidates.map(({ name }) => name).join(" or ");
    const write = await this.waitUntil(`${names} accepts a write`, () =>
      this.#writes.findLast(
        ({ machine, time }) => time > startTime && candidates.includes(machine),
      ),
    );
    return write.machine;
  }

  /** Waits until each of `replicas` has received a write that `primary` accepts after this call. */
  async waitForReplication(
    primary: DatabaseMachine,
    replicas: readonly DatabaseMachine[] = this.machinesExcept(primary),
  ): Promise<void> {
    const condition = `machine = '${primary.name}' and time > ${Date.now() / 1_000}`;
    for (const replica of replicas) {
      await this.waitUntil(`${replica.name} replicates from ${primary.name}`, async () => {
        const rows = await replica.query(`select 1 from writes where ${condition} limit 1`);
        return rows?.length === 1;
      });
    }
  }

  /** Like `until`, but with a timeout that is long enough for Patroni. */
  waitUntil<T>(description: string, condition: () => T | Promise<T>): ReturnType<typeof until<T>> {
    return until(description, condition, STEP_TIMEOUT_MS, WRITE_INTERVAL_MS);
  }

  async #keepWriting(machine: DatabaseMachine): Promise<void> {
    const values = `'${machine.name}', extract(epoch from clock_timestamp())`;
    while (!this.#isEnded) {
      const rows = await machine.query<{ time: number }>(
        `insert into writes values (${values}) returning time`,
      );
      for (const { time } of rows ?? []) this.#writes.push({ machine, time });
      await sleep(WRITE_INTERVAL_MS);
    }
  }

  #formatLogs(): string {
    const tailOf = (lines: string[]) =>
      lines.filter((line) => !ROUTINE_LINE.test(line)).slice(-LOG_TAIL_LINES);
    const ofPatroni = this.machines.flatMap(({ name, patroniLog }) => [
      `--- Patroni on ${name}`,
      ...tailOf(patroniLog),
    ]);
    const ofNodes = this.raft.hosts.flatMap(({ id, starts }) => [
      `--- node ${id}`,
      ...tailOf(starts.flatMap(({ running }) => running.lines)),
    ]);
    return [...ofPatroni, ...ofNodes].join("\n");
  }
}
