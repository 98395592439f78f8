/**
 * Simulates a LAN on one machine. Each host is a network namespace with the address 10.77.0.N, and
 * a bridge connects the hosts.
 *
 * On an IPv6 LAN, the hosts have the address 2001:db8::N instead, and IPv4 only on loopback. Such a
 * LAN has the smallest MTU that IPv6 allows, and drops fragments. The methods that simulate
 * routers, tunnels and further networks work only in IPv4.
 *
 * Needs root, iproute2 and nftables. Nothing outside the namespaces changes, and the namespaces are
 * removed when the test ends.
 */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { onTestFinished } from "vitest";
import { familyOf, type IpFamily } from "../../../src/base/hosts.ts";
import { onProcessExit, waitForLeader, mustRun, runId, ProcessFixture } from "./process-fixture.ts";
import { endAll } from "./crashes.ts";
import { RunningProcess } from "./running-process.ts";
import { until } from "./wait.ts";

const STATEFUL_FIREWALL_RULES = `table inet stateful {
  chain input {
    type filter hook input priority 0; policy drop;
    iifname "lo" accept
    ct state established,related accept
  }
}`;

/** The priority puts this chain before the reassembly that connection tracking performs. */
const NO_FRAGMENTS_RULES = `table ip6 whole {
  chain prerouting { type filter hook prerouting priority -500; exthdr frag exists drop; }
}`;

const MIN_IPV6_MTU_BYTES = 1_280;

/** What differs between the families: the start of the addresses, and the syntax of the tools. */
const FAMILIES = {
  IPv4: { prefix: "10.77.0.", length: 24, addressFlags: "brd +", nftHeader: "ip" },
  IPv6: { prefix: "2001:db8::", length: 64, addressFlags: "nodad", nftHeader: "ip6" },
} as const;

/** A wrapper under which a program sees a kernel without IPv6. Needs python3. */
export const WITHOUT_IPV6_SOCKETS = [
  "python3",
  fileURLToPath(new URL("without-ipv6.py", import.meta.url)),
] as const;

let lanCount = 0;
/** The network namespaces that currently exist. They are removed when this process exits. */
const namespaces = new Set<string>();
const removeAllNamespaces = () => namespaces.forEach(removeNamespace);

/** The reason why this machine cannot simulate a LAN, or null if it can. */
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

/**
 * One host of a simulated LAN: a `ProcessFixture` whose processes run in a network namespace. The
 * node on a host has the same ID as the host.
 */
export class LanHost extends ProcessFixture {
  readonly id: number;
  readonly address: string;
  readonly #namespace: string;
  readonly #bridge: string;
  readonly #servers: RunningProcess[] = [];

  constructor(lanName: string, id: number, family: IpFamily = "IPv4") {
    const namespace = `${lanName}-${id}`;
    super({
      cluster: lanName,
      env: { RAFT_LOOPBACK: "", RAFT_MULTICAST_PORT: "" },
      wrapper: ["ip", "netns", "exec", namespace],
    });
    this.id = id;
    this.address = `${FAMILIES[family].prefix}${id}`;
    this.#namespace = namespace;
    this.#bridge = `${lanName}-0`;
    addNamespace(namespace);
    ip(namespace, "link set lo up");
    connectToBridge(this.#bridge, namespace, 0, this.address);
    if (family === "IPv4") return;
    ip(namespace, `link set eth0 mtu ${MIN_IPV6_MTU_BYTES}`);
    this.#applyRules(NO_FRAGMENTS_RULES);
  }

  override async end(): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.kill()));
    await super.end().finally(() => removeNamespace(this.#namespace));
  }

  /** Returns the path of a Unix socket that forwards to a loopback TCP port of this host. */
  async relayPort(port: number): Promise<string> {
    const path = join(this.directory, `${port}.sock`);
    await this.#startServer("port-relay.ts", path, String(port));
    return path;
  }

  /** Runs a script of this folder until the host ends, and waits until it listens. */
  async #startServer(file: string, ...args: string[]): Promise<void> {
    const script = fileURLToPath(new URL(file, import.meta.url));
    const command = ["exec", this.#namespace, process.execPath, script, ...args];
    const server = new RunningProcess(spawn("ip", ["netns", ...command]));
    this.#servers.push(server);
    await server.waitForLine(/^listening$/);
  }

  /** Drops all unsolicited incoming packets, as the firewall of a laptop does. */
  dropUnsolicited(): void {
    this.#applyRules(STATEFUL_FIREWALL_RULES);
  }

  /** Drops incoming IP packets that are larger than `bytes`, without an ICMP error. */
  dropPacketsAbove(bytes: number): void {
    this.#applyRules(`table inet tunnel {
      chain input { type filter hook input priority 0; iifname "eth0" ip length > ${bytes} drop; }
    }`);
  }

  /**
   * Drops incoming multicast and broadcast packets, as cloud networks do. The neighbor discovery of
   * IPv6 keeps working.
   *
   * @param laterAddresses - The addresses of the same IP family that the host will get later. It
   *   receives packets only at these and at its original address.
   */
  dropMulticastAndBroadcast(...laterAddresses: readonly string[]): void {
    const own = `{ ${[this.address, ...laterAddresses].join(", ")} }`;
    this.#applyRules(`table inet cloud {
      chain input {
        type filter hook input priority 0;
        iifname "eth0" ${this.#nftHeader} daddr != ${own} meta l4proto != icmpv6 drop;
      }
    }`);
  }

  /** Drops incoming multicast packets, as many switches do. */
  dropMulticast(): void {
    this.#applyRules(`table inet unicast {
      chain input { type filter hook input priority 0; iifname "eth0" ip daddr 224.0.0.0/4 drop; }
    }`);
  }

  /**
   * Drops `percent` percent of the UDP packets that arrive from the hosts in `from`, or from any
   * host if `from` is empty.
   */
  setPacketLoss(percent: number, from: readonly LanHost[] = []): void {
    const set = `{ ${from.map(({ address }) => address).join(", ")} }`;
    const source = from.length > 0 ? `${this.#nftHeader} saddr ${set}` : "";
    this.#applyRules(`table inet lossy {}
      delete table inet lossy
      table inet lossy { chain input { type filter hook input priority 0;
        iifname "eth0" ${source} meta l4proto udp numgen random mod 100 < ${percent} drop; }
      }`);
  }

  /**
   * Limits the outgoing bandwidth to `rate`, in the syntax of `tc`. Packets that would wait for
   * longer than `queueMs` are dropped.
   *
   * @returns False if the kernel does not support the limit.
   */
  limitBandwidth(rate: string, queueMs = 100): boolean {
    const shape = ["root", "tbf", "rate", rate, "burst", "4kb", "latency", `${queueMs}ms`];
    const args = ["exec", this.#namespace, "tc", "qdisc", "add", "dev", "eth0", ...shape];
    return spawnSync("ip", ["netns", ...args]).status === 0;
  }

  /**
   * Turns the interface's segmentation offload for UDP and TCP on or off. If it is on, as it is at
   * first, a batch of packets crosses the LAN whole. Needs ethtool.
   */
  setOffload(isOn: boolean): void {
    const features = ["tx-udp-segmentation", "tso"].flatMap((name) => [name, isOn ? "on" : "off"]);
    mustRun("ip", ["netns", "exec", this.#namespace, "ethtool", "-K", "eth0", ...features]);
  }

  /**
   * Adds a queue in front of the host, for `countDeliveredPackets`. A queue counts every packet of
   * an offloaded batch, whereas an interface counts the batch as one.
   */
  startCountingPackets(): void {
    const queue = ["root", "pfifo", "limit", "10000"];
    mustRun("tc", ["-n", this.#bridge, "qdisc", "add", "dev", `p${this.id}`, ...queue]);
  }

  /** Drops all packets to and from `address`. */
  blockAddress(address: string): void {
    this.#applyRules(`table inet avoid {
      chain input { type filter hook input priority 0; ip saddr ${address} drop; }
      chain output { type filter hook output priority 0; ip daddr ${address} drop; }
    }`);
  }

  /**
   * Drops all incoming packets from `addresses`, which cuts those links in one direction. Each call
   * replaces the previous list.
   */
  dropIncomingFrom(addresses: readonly string[]): void {
    const elements = addresses.length > 0 ? `elements = { ${addresses.join(", ")} };` : "";
    this.#applyRules(`table inet cut {}
      delete table inet cut
      table inet cut {
        set blocked { typeof ${this.#nftHeader} saddr; ${elements} }
        chain input { type filter hook input priority 0; ${this.#nftHeader} saddr @blocked drop; }
      }`);
  }

  /**
   * Sets the host names that this machine can resolve. A lookup of any other name goes to a name
   * server that never responds, and fails after `lookupSeconds` (1 to 30).
   *
   * Call this before starting a process on the machine, and again when the names change.
   */
  setHostNames(
    addresses: Readonly<Record<string, string | readonly string[]>>,
    lookupSeconds = 4,
  ): void {
    this.#configureResolver(addresses, lookupSeconds);
    this.#applyRules(`table inet silent {
      chain input { type filter hook input priority 0; iifname "lo" udp dport 53 drop; }
    }`);
  }

  /**
   * Gives this machine a name server that resolves every name to `address`. It never responds to a
   * query for the other IP family, whose lookup fails after `lookupSeconds` (1 to 30).
   *
   * Call this before starting a process on the machine, and instead of `setHostNames`.
   */
  async startNameServer(address: string, lookupSeconds: number): Promise<void> {
    this.#configureResolver({}, lookupSeconds);
    await this.#startServer("name-server.ts", address);
  }

  #configureResolver(
    addresses: Readonly<Record<string, string | readonly string[]>>,
    lookupSeconds: number,
  ): void {
    const folder = etcOverlayOf(this.#namespace);
    mkdirSync(folder, { recursive: true });
    writeFileSync(
      join(folder, "resolv.conf"),
      `nameserver 127.0.0.1\noptions timeout:${lookupSeconds} attempts:1\n`,
    );
    const lines = Object.entries(addresses).flatMap(([name, hosts]) =>
      [hosts].flat().map((address) => `${address} ${name}\n`),
    );
    writeFileSync(join(folder, "hosts"), lines.join(""));
  }

  /** Removes the host's IP address, as an expired DHCP lease does, or assigns it again. */
  setAddressAssigned(isAssigned: boolean): void {
    if (isAssigned) this.addAddress(this.address);
    else ip(this.#namespace, `addr del ${withPrefixLength(this.address)} dev eth0`);
  }

  /** Replaces the host's original IP address with `address`, as a new DHCP lease does. */
  changeAddress(address: string): void {
    this.setAddressAssigned(false);
    this.addAddress(address);
  }

  /** Gives the host's interface another address, which may be of the other family. */
  addAddress(address: string): void {
    addAddress(this.#namespace, "eth0", address);
  }

  /** Changes a network setting of this host's kernel, such as `ipv6/bindv6only`. */
  setKernelOption(path: string, value: number): void {
    const write = `echo ${value} >/proc/sys/net/${path}`;
    mustRun("ip", ["netns", "exec", this.#namespace, "sh", "-c", write]);
  }

  /** Connects a second interface with the given address to the same LAN. */
  addInterface(address: string): void {
    connectToBridge(this.#bridge, this.#namespace, 1, address);
  }

  /**
   * Simulates a NAT router, so that other hosts see different source ports than this host uses.
   *
   * @param key - A number from 1 to 32,767 that selects the port mapping.
   */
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

  /**
   * Moves this host from the LAN to a network of its own behind `router`, which hides the senders
   * of the LAN behind its own address. The `hosts` of the LAN get a route to that network.
   *
   * @returns The new address of this host.
   */
  moveOutside(router: LanHost, hosts: readonly LanHost[]): string {
    for (const host of hosts) ip(host.#namespace, `route add default via ${router.address}`);
    return this.#moveBehind(router, "192.0.2");
  }

  /**
   * Turns this host into a container on `machine`, with the address 172.17.0.2. The machine
   * publishes the ports of the nodes.
   *
   * @param hidesSenders - True to give every sender the machine's address, as Docker's proxy does.
   */
  moveIntoContainer(machine: LanHost, hidesSenders = true): void {
    const address = this.#moveBehind(machine, "172.17.0");
    if (!hidesSenders) machine.#applyRules("flush ruleset");
    machine.#applyRules(`table ip publish {
      chain prerouting { type nat hook prerouting priority -100;
        iifname "eth0" udp dport 7401-7499 dnat to ${address}; }
      chain postrouting { type nat hook postrouting priority 100; oifname "eth0" masquerade; }
    }`);
  }

  /**
   * Turns this host into a container that runs only clients. `machine` hides it from the LAN behind
   * its own address.
   *
   * @param hasBridge - True to connect it through a bridge, as Docker does, instead of a route.
   */
  moveIntoClientContainer(machine: LanHost, hasBridge: boolean): void {
    if (hasBridge) machine.bridge("docker0", "172.17.0.1/24");
    this.#moveBehind(machine, "172.17.0");
    machine.#applyRules(`flush ruleset
      table ip outbound { chain postrouting { type nat hook postrouting priority 100;
        ip saddr 172.17.0.0/24 oifname "eth0" masquerade; }
      }`);
    if (!hasBridge) return;
    ip(machine.#namespace, "addr flush dev routed");
    ip(machine.#namespace, "link set routed master docker0");
  }

  /** Links this host only to `router`, which masquerades what it forwards to this host. */
  #moveBehind(router: LanHost, network: string): string {
    const [inner, outer] = [this.#namespace, router.#namespace];
    // The firewall rules of this host may refer to its old address.
    this.#applyRules("flush ruleset");
    ip(inner, "link delete eth0");
    ip(inner, `link add eth0 type veth peer name routed netns ${outer}`);
    ip(outer, `addr add ${network}.1/24 dev routed`);
    ip(outer, "link set routed up");
    ip(inner, `addr add ${network}.2/24 dev eth0`);
    ip(inner, "link set eth0 up");
    ip(inner, `route add default via ${network}.1`);
    router.setKernelOption("ipv4/ip_forward", 1);
    router.#applyRules(`table ip hide {
      chain postrouting { type nat hook postrouting priority 100;
        oifname "routed" masquerade random; }
    }`);
    return `${network}.2`;
  }

  /** Takes the host's interface down or up, as if its cable were unplugged or plugged in. */
  setLinkUp(isUp: boolean): void {
    ip(this.#namespace, `link set eth0 ${isUp ? "up" : "down"}`);
  }

  /**
   * Adds a local bridge, as a container engine such as Docker does. The bridge has a lower
   * interface index than the host's network card.
   */
  bridge(name: string, address: string): void {
    ip(this.#namespace, `link add ${name} index 2 type bridge`);
    ip(this.#namespace, `addr add ${address} brd + dev ${name}`);
    ip(this.#namespace, `link set ${name} up`);
  }

  /** Adds a first interface that leads to no other host, as the NAT interface of Vagrant does. */
  addNatInterface(): void {
    ip(this.#namespace, "link add nat0 index 3 type veth peer name nat1 index 4");
    ip(this.#namespace, "addr add 10.0.2.15/24 brd + dev nat0");
    for (const name of ["nat0", "nat1"]) ip(this.#namespace, `link set ${name} up`);
    ip(this.#namespace, "route add default via 10.0.2.2");
  }

  /**
   * Connects a second interface to an unrelated network, such as a guest Wi-Fi. Returns a function
   * that removes it.
   */
  joinOtherNetwork(address: string): () => void {
    ip(this.#namespace, "link add wlan0 type veth peer name wlan1");
    ip(this.#namespace, `addr add ${address} dev wlan0`);
    for (const name of ["wlan0", "wlan1"]) ip(this.#namespace, `link set ${name} up`);
    return () => ip(this.#namespace, "link delete wlan0");
  }

  get #nftHeader(): string {
    return FAMILIES[familyOf(this.address)].nftHeader;
  }

  #applyRules(rules: string): void {
    applyRules(this.#namespace, rules);
  }
}

/** The hosts of a simulated LAN. The caller must call `end` to remove them. */
export interface LanFixture {
  readonly machines: readonly LanHost[];
  readonly end: () => Promise<void>;
}

/** Creates a LAN of `count` hosts on one bridge, whose addresses end in their IDs. */
export function buildLan(count: number, family: IpFamily = "IPv4"): LanFixture {
  onProcessExit(removeAllNamespaces);
  const name = `raft${runId}${(++lanCount).toString(36)}`;
  const bridge = `${name}-0`;
  const machines: LanHost[] = [];
  const end = async (): Promise<void> => {
    await endAll(machines).finally(() => removeNamespace(bridge));
  };
  try {
    addNamespace(bridge);
    // Disable multicast snooping, which would need an IGMP querier to keep groups alive.
    ip(bridge, "link add br0 type bridge mcast_snooping 0 forward_delay 0");
    ip(bridge, "link set br0 up");
    while (machines.length < count) machines.push(new LanHost(name, machines.length + 1, family));
  } catch (error) {
    void end();
    throw error;
  }
  return { machines, end };
}

/**
 * Creates a LAN of `count` hosts that is removed when the current test ends.
 *
 * @param whenFinished - A concurrent test must pass the `onTestFinished` of its own context.
 */
export function createLan(
  count: number,
  whenFinished = onTestFinished,
  family: IpFamily = "IPv4",
): LanHost[] {
  const { machines, end } = buildLan(count, family);
  whenFinished(end);
  return [...machines];
}

/** Creates an IPv6 LAN of `count` hosts that is removed when the current test ends. */
export function createIpv6Lan(count: number): LanHost[] {
  return createLan(count, onTestFinished, "IPv6");
}

/** Creates a LAN like `createLan`, whose hosts also have the address 2001:db8::N. */
export function createDualStackLan(count: number): LanHost[] {
  const machines = createLan(count);
  for (const machine of machines) machine.addAddress(`${FAMILIES.IPv6.prefix}${machine.id}`);
  return machines;
}

/**
 * Starts a node on each host and waits until all nodes are ready. Returns the host of the leader
 * and the other hosts.
 */
export async function bootstrapLan(
  machines: readonly LanHost[],
  ...flags: string[]
): Promise<{ leader: LanHost; others: [LanHost, ...LanHost[]] }> {
  const size = machines.length === 3 ? [] : ["--size", String(machines.length)];
  for (const host of machines) host.up(host.id, ...size, ...flags);
  await Promise.all(machines.map((machine) => machine.ready()));
  const { id } = await waitForLeader(machines);
  const [leader, ...others] = machines.toSorted(
    (a, b) => Number(b.id === id) - Number(a.id === id),
  );
  return { leader, others } as { leader: LanHost; others: [LanHost, ...LanHost[]] };
}

/** Waits until the node of a host has saved the addresses of its peers in its data directory. */
export async function waitForSavedAddresses(host: LanHost): Promise<void> {
  const identity = join(host.dataDirOf(host.id), "identity");
  const { prefix } = FAMILIES[familyOf(host.address)];
  await until("addresses are saved", () => readFileSync(identity, "utf8").includes(prefix));
}

/**
 * Returns how many packets the hosts `ids` have received since their `startCountingPackets`.
 *
 * @param lanName - The `cluster` of any host of the LAN.
 */
export function countDeliveredPackets(lanName: string, ids: readonly number[]): number {
  const args = ["-n", `${lanName}-0`, "-statistics", "-json", "qdisc", "show"];
  const queues = JSON.parse(execFileSync("tc", args, { encoding: "utf8" })) as {
    dev: string;
    packets: number;
  }[];
  return ids.reduce((sum, id) => sum + queues.find(({ dev }) => dev === `p${id}`)!.packets, 0);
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

/** Returns the directory whose files `ip netns exec` mounts over /etc in the namespace. */
function etcOverlayOf(namespace: string): string {
  return `/etc/netns/${namespace}`;
}

/** Connects the first or second Ethernet interface of a namespace to the bridge. */
function connectToBridge(bridge: string, namespace: string, number: 0 | 1, address: string): void {
  const name = `eth${number}`;
  const port = `p${address.split(/[.:]/).at(-1)}`;
  // Use a high interface index, so that a test can add a local bridge with a lower index.
  ip(namespace, `link add ${name} index ${9 + number} type veth peer name ${port} netns ${bridge}`);
  ip(bridge, `link set ${port} master br0 up`);
  addAddress(namespace, name, address);
  ip(namespace, `link set ${name} up`);
}

function addAddress(namespace: string, device: string, address: string): void {
  const { addressFlags } = FAMILIES[familyOf(address)];
  ip(namespace, `addr add ${withPrefixLength(address)} ${addressFlags} dev ${device}`);
}

function withPrefixLength(address: string): string {
  return `${address}/${FAMILIES[familyOf(address)].length}`;
}

function applyRules(namespace: string, rules: string): void {
  mustRun("ip", ["netns", "exec", namespace, "nft", "-f", "-"], rules);
}

/** Runs an `ip` command in a network namespace. */
function ip(namespace: string, command: string): void {
  mustRun("ip", ["-n", namespace, ...command.split(" ")]);
}
