/** One cluster, one load: entries per second and latencies by how much is under way, how large the
 *  entries are and from how many clients they come. */
import { drive, type LoadOptions } from "../drive.ts";
import type { Scenario } from "../scenario.ts";

/** What a cluster does before it is measured: the runtime compiles the nodes' code as it runs, and
 *  until they have taken some 500,000 entries they become faster (84,000, 110,000, 137,000 a second
 *  in the first three loads of 3 s, and no more after that). */
const FIRST_LOAD = { outstanding: 1_000, size: 100, seconds: 4 } as const;

export const loads: readonly Scenario[] = [
  closed("closed-1", 1, 100, "100 B", true),
  closed("closed-64", 64, 100, "100 B", true),
  closed("closed-1000", 1_000, 100, "100 B", true),
  closed("closed-10000", 10_000, 100, "100 B", true),
  scenario(
    "clients-1000",
    "1,000 sessions, one entry of 100 B outstanding each",
    { clients: 1_000, outstanding: 1_000, size: 100 },
    true,
  ),
  scenario(
    "open-5000",
    "5,000 entries of 100 B a second; latencies from when each was due",
    { rate: 5_000, size: 100 },
    false,
  ),
  closed("size-16", 1_000, 16, "16 B", false),
  closed("size-1k", 1_000, 1_024, "1 KiB", true),
  closed("size-1k-64", 64, 1_024, "1 KiB", false),
  closed("size-64k", 64, 65_536, "64 KiB", false),
  closed("size-64k-1000", 1_000, 65_536, "64 KiB", false),
  closed("size-1m", 16, 1_048_576, "1 MiB", false),
  ...[1, 64, 1_000].map((outstanding) =>
    scenario(
      `mtu-1200-${outstanding}`,
      `closed-${outstanding} with datagrams of 1,200 bytes between nodes, as between machines`,
      { outstanding, size: 100 },
      false,
      ["--mtu", "1200"],
    ),
  ),
];

function closed(
  name: string,
  outstanding: number,
  size: number,
  bytes: string,
  main: boolean,
): Scenario {
  const about = `${outstanding.toLocaleString("en")} of ${bytes} outstanding`;
  return scenario(name, about, { outstanding, size }, main);
}

function scenario(
  name: string,
  about: string,
  load: Omit<LoadOptions, "seconds">,
  main: boolean,
  args: readonly string[] = [],
): Scenario {
  return {
    name,
    about,
    main,
    settings: { ...load, args },
    async run(bench) {
      const cluster = await bench.cluster({ args });
      const first = await drive(cluster, FIRST_LOAD);
      const { figures, verified } = await drive(cluster, { ...load, seconds: bench.seconds });
      return { figures, verified: first.verified + verified };
    },
  };
}
