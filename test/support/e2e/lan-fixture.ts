/** Several machines on one: a bridge and network namespaces, each with an address 10.77.0.N of its
 *  own. Needs root and iproute2, and nftables where packets are dropped. Nothing outside the
 *  namespaces changes, and everything that was made is removed when the test is over. */
import { spawnSync } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { onProcessExit, waitForLeader, mustRun, runId, ProcessFixture } from "./process-fixture.ts";

const STATEFUL_FIREWALL_RULES = `table inet stateful {
  chain input {
    type filter hook input priority 0; policy drop;
    iifname "lo" accept
    ct state established,related accept
  }
}`;

let lanCount = 0;
/** Namespaces that there are now: none outlives this process. */
const namespaces = new Set<string>();
const removeAllNamespaces = () => namespaces.forEach(removeNamespace);

/** Why these tests cannot run here, or null. */
export const noLanReason = checkLanSupport();
if (noLanReason !== null) console.warn(`skipped: networks of several machines (${noLanReason})`);

function checkLanSupport(): string | null {
  if (process.platform !== "linux") return "needs Linux network namespaces";
  if (process.getuid?.() !== 0) return "needs root to create network namespaces";
  for (const tool of ["ip", "nft"])
    if (Bun.which(tool) === null) return `needs the ${tool} command`;
  const probeNamespace = `raft-try-${runId}`;
  try {
    addNamespace(probeNamespace);
    ip(probeNamespace, "link add veth0 type veth peer name veth1");
    applyRules(probeNamespace, STATEFUL_FIREWALL_RULES);
    return null;
  } catch (error) {
    return (error as Error).message.trim();
  } finally {
    removeNamespace(probeNamespace);
  }
}

/** One machine of a network: a world in a namespace of its own. Its node has the machine's
 *  number. */
export class LanHost extends ProcessFixture {
  readonly id: number;
  readonly address: string;
  readonly #namespace: string;
  readonly #bridge: string;

  constructor(lan: string, id: number) {
    const namespace = `${lan}-${id}`;
    super({
      cluster: lan,
      env: { RAFT_LOOPBACK: "", RAFT_MULTICAST_PORT: "" },
      wrapper: ["ip", "netns", "exec", namespace],
    });
    this.id = id;
    this.address = `10.77.0.${id}`;
    this.#namespace = namespace;
    this.#bridge = `${lan}-0`;
    addNamespace(namespace);
    ip(namespace, "link set lo up");
    connectToBridge(this.#bridge, namespace, 0, this.address);
  }

  override async end(): Promise<void> {
    await super.end();
    removeNamespace(this.#namespace);
  }

  /** Drops everything that comes in unasked, as a laptop's firewall does. */
  dropUnsolicited(): void {
    this.#applyRules(STATEFUL_FIREWALL_RULES);
  }

  /** Drops what others send by multicast, as many a switch does. */
  dropMulticast(): void {
    this.#applyRules(`table inet unicast {
      chain input { type filter hook input priority 0; iifname "eth0" ip daddr 224.0.0.0/4 drop; }
    }`);
  }

  /** Loses this share of what comes in from these machines, or from all, in per cent. */
  setPacketLoss(percent: number, from: readonly LanHost[] = []): void {
    const set = `{ ${from.map(({ address }) => address).join(", ")} }`;
    const source = from.length > 0 ? `ip saddr ${set}` : "";
    this.#applyRules(`table inet lossy {}
      delete table inet lossy
      table inet lossy { chain input { type filter hook input priority 0;
        iifname "eth0" ${source} meta l4proto udp numgen random mod 100 < ${percent} drop; }
      }`);
  }

  /** Sends so much a second at most; what waits longer than 100 ms for that is dropped. False: this
   *  kernel cannot do it. */
  limitBandwidth(rate: string): boolean {
    const shape = ["root", "tbf", "rate", rate, "burst", "4kb", "latency", "100ms"];
    const args = ["exec", this.#namespace, "tc", "qdisc", "add", "dev", "eth0", ...shape];
    return spawnSync("ip", ["netns", ...args]).status === 0;
  }

  /** Neither sends to that address nor hears it. */
  blockAddress(address: string): void {
    this.#applyRules(`table inet avoid {
      chain input { type filter hook input priority 0; ip saddr ${address} drop; }
      chain output { type filter hook output priority 0; ip daddr ${address} drop; }
    }`);
  }

  /** Hears nothing of these addresses from now on, and everything of all others: the link from
   *  there to here is cut one way. */
  dropIncomingFrom(addresses: readonly string[]): void {
    const elements = addresses.length > 0 ? `elements = { ${addresses.join(", ")} };` : "";
    this.#applyRules(`table inet cut {}
      delete table inet cut
      table inet cut {
        set unheard { type ipv4_addr; ${elements} }
        chain input { type filter hook input priority 0; ip saddr @unheard drop; }
      }`);
  }

  /**
   * Sets the host names that this machine can resolve. A lookup of any other name goes to a name
   * server that never responds, and fails after `lookupSeconds` (1 to 30).
   *
   * Call this before starting a process on the machine, and again when the names change.
   */
  setHostNames(addresses: Readonly<Record<string, string>>, lookupSeconds = 4): void {
    const folder = etcOverlayOf(this.#namespace);
    mkdirSync(folder, { recursive: true });
    writeFileSync(
      join(folder, "resolv.conf"),
      `nameserver 127.0.0.1\noptions timeout:${lookupSeconds} attempts:1\n`,
    );
    const lines = Object.entries(addresses).map(([name, address]) => `${address} ${name}\n`);
    writeFileSync(join(folder, "hosts"), lines.join(""));
    this.#applyRules(`table inet silent {
      chain input { type filter hook input priority 0; iifname "lo" udp dport 53 drop; }
    }`);
  }

  /** Takes its address away, as an expired lease does, or gives it back. */
  setAddressAssigned(isAssigned: boolean): void {
    ip(this.#namespace, `addr ${isAssigned ? "add" : "del"} ${this.address}/24 dev eth0`);
  }

  /** Gives it another address instead of the one that it had first, as a new lease does. */
  changeAddress(address: string): void {
    this.setAddressAssigned(false);
    ip(this.#namespace, `addr add ${address}/24 brd + dev eth0`);
  }

  /** Has one more cable to the same network. */
  addInterface(address: string): void {
    connectToBridge(this.#bridge, this.#namespace, 1, address);
  }

  /** Stands behind a router that translates: others see another port than the one it sends from,
   *  and from now on yet another one for each `key` (1 to 32,767). */
  setPortTranslation(key: number): void {
    this.#applyRules(`table ip translate {}
      delete table ip translate
      table ip translate {
        chain output { type filter hook output priority raw;
          oifname != "lo" udp sport >= 32768 udp sport set udp sport ^ ${key}; }
        chain prerouting { type filter hook prerouting priority raw;
          iifname != "lo" udp dport >= 32768 udp dport set udp dport ^ ${key}; }
      }`);
  }

  /** Takes the cable out, or puts it back. */
  setLinkUp(isUp: boolean): void {
    ip(this.#namespace, `link set eth0 ${isUp ? "up" : "down"}`);
  }

  /** Has a bridge to its own containers, older than its network card, as a container engine makes
   *  it. */
  bridge(name: string, address: string): void {
    ip(this.#namespace, `link add ${name} index 2 type bridge`);
    ip(this.#namespace, `addr add ${address} brd + dev ${name}`);
    ip(this.#namespace, `link set ${name} up`);
  }

  /** Connects a second interface to an unrelated network, such as a guest Wi-Fi. Returns a function
   *  that removes it. */
  joinOtherNetwork(address: string): () => void {
    ip(this.#namespace, "link add wlan0 type veth peer name wlan1");
    ip(this.#namespace, `addr add ${address} dev wlan0`);
    for (const name of ["wlan0", "wlan1"]) ip(this.#namespace, `link set ${name} up`);
    return () => ip(this.#namespace, "link delete wlan0");
  }

  #applyRules(rules: string): void {
    applyRules(this.#namespace, rules);
  }
}

/** A network that somebody must end. */
export interface LanFixture {
  readonly machines: readonly LanHost[];
  readonly end: () => Promise<void>;
}

/** Machines 10.77.0.1 to 10.77.0.`count` on one bridge. */
export function buildLan(count: number): LanFixture {
  onProcessExit(removeAllNamespaces);
  const name = `raft${runId}${(++lanCount).toString(36)}`;
  const bridge = `${name}-0`;
  const machines: LanHost[] = [];
  const end = async (): Promise<void> => {
    await Promise.all(machines.map((machine) => machine.end()));
    removeNamespace(bridge);
  };
  try {
    addNamespace(bridge);
    // Snooping would need a querier on the bridge to keep groups alive.
    ip(bridge, "link add br0 type bridge mcast_snooping 0 forward_delay 0");
    ip(bridge, "link set br0 up");
    while (machines.length < count) machines.push(new LanHost(name, machines.length + 1));
  } catch (error) {
    void end();
    throw error;
  }
  return { machines, end };
}

/** Machines that end with the current test; one that runs beside others names itself. */
export function lan(count: number, whenFinished = onTestFinished): LanHost[] {
  const { machines, end } = buildLan(count);
  whenFinished(end);
  return [...machines];
}

/** Starts a node on each of these machines and waits until all are ready. Who leads, and the
 *  others. */
export async function bootstrapLan(
  machines: readonly LanHost[],
  ...flags: string[]
): Promise<{ leader: LanHost; others: [LanHost, ...LanHost[]] }> {
  const size = machines.length === 3 ? [] : ["--size", String(machines.length)];
  for (const machine of machines) machine.up(machine.id, ...size, ...flags);
  await Promise.all(machines.map((machine) => machine.ready()));
  const { id } = await waitForLeader(machines);
  const [leader, ...others] = machines.toSorted(
    (a, b) => Number(b.id === id) - Number(a.id === id),
  );
  return { leader, others } as { leader: LanHost; others: [LanHost, ...LanHost[]] };
}

function addNamespace(namespace: string): void {
  mustRun("ip", ["netns", "add", namespace]);
  namespaces.add(namespace);
}

function removeNamespace(namespace: string): void {
  if (!namespaces.delete(namespace)) return;
  spawnSync("ip", ["netns", "delete", namespace]);
  rmSync(etcOverlayOf(namespace), { recursive: true, force: true });
}

/** What `ip netns exec` lays over /etc in that namespace. */
function etcOverlayOf(namespace: string): string {
  return `/etc/netns/${namespace}`;
}

/** From `eth0` or `eth1` of a namespace to the bridge. */
function connectToBridge(bridge: string, namespace: string, number: 0 | 1, address: string): void {
  const name = `eth${number}`;
  const port = `p${address.split(".").at(-1)}`;
  // Its index leaves room for a bridge that is older.
  ip(namespace, `link add ${name} index ${9 + number} type veth peer name ${port} netns ${bridge}`);
  ip(bridge, `link set ${port} master br0 up`);
  ip(namespace, `addr add ${address}/24 brd + dev ${name}`);
  ip(namespace, `link set ${name} up`);
}

function applyRules(namespace: string, rules: string): void {
  mustRun("ip", ["netns", "exec", namespace, "nft", "-f", "-"], rules);
}

/** A command of iproute2 in that namespace. */
function ip(namespace: string, command: string): void {
  mustRun("ip", ["-n", namespace, ...command.split(" ")]);
}
