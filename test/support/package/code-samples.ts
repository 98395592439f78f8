/** Turns the code samples of the public API's comments and documents into modules that compile. */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** The variables that a sample may use without declaring them. Add new ones here. */
const SAMPLE_CONTEXT = `
declare const client: import("raft-lan").RaftClient;
declare const session: import("raft-lan").Session;
declare const counter: import("raft-lan").StateMachineReplica<{ value: number }, number, number>;
declare const key: import("raft-lan").ClusterKey;
declare const entry: import("raft-lan").LogEntry;
declare const node: import("raft-lan-server").RunningNode;
declare const cluster: import("raft-lan/testing").TestCluster;
declare const event: import("raft-lan-server").NodeEvent;
declare const bank: import("raft-lan").StateMachineReplica<
  { balances: Map<string, number> },
  { type: "deposit"; account: string; amount: number },
  number
>;
declare const error: unknown;
declare let from: number;
declare function apply(entry: import("raft-lan").LogEntry): void;
declare const sleep: typeof import("node:timers/promises").setTimeout;
declare const readFile: typeof import("node:fs/promises").readFile;
declare const writeFile: typeof import("node:fs/promises").writeFile;
`;

/** Returns the code of every `@example` in the declaration files of `directory`. */
export function samplesInDeclarations(directory: string): string[] {
  return readdirSync(directory)
    .filter((name) => name.endsWith(".d.cts"))
    .map((name) => readFileSync(join(directory, name), "utf8"))
    .flatMap((text) => [...text.matchAll(/@example\n(.*?)(?=^ *\* @|\*\/)/gms)])
    .map(([, code = ""]) => code.replaceAll(/^ *\* ?/gm, ""));
}

/** Returns the TypeScript and JavaScript code blocks of a Markdown document. */
export function samplesInDocument(markdown: string): string[] {
  return [...markdown.matchAll(/^```[jt]s\n(.*?)^```/gms)].map(([, code = ""]) => code);
}

/**
 * Returns one module for each sample, and the declarations that they share, by file name. A sample
 * that does not import the package gets imports of all its exports.
 *
 * @param client - The directory with the declaration files of `raft-lan`.
 * @param server - The directory with those of `raft-lan-server`.
 */
export function sampleModules(
  samples: readonly string[],
  client: string,
  server: string,
): Record<string, string> {
  const entryPoints = {
    "raft-lan": join(client, "index.d.cts"),
    "raft-lan/testing": join(client, "testing.d.cts"),
    "raft-lan-server": join(server, "server.d.cts"),
  };
  const imports = Object.entries(entryPoints).map(([specifier, file]) => {
    const text = readFileSync(file, "utf8");
    const listed = [...text.matchAll(/^export (?:type )?\{(.*)\}/gm)].flatMap(([, names = ""]) =>
      names.split(",").flatMap((name) => /\w+(?=\s*$)/.exec(name) ?? []),
    );
    const declared = [...text.matchAll(/^export (?:declare )?\w+ (\w+)/gm)].map(([, name]) => name);
    return `import { ${[...new Set([...listed, ...declared])].join(", ")} } from "${specifier}";\n`;
  });
  const modules = samples.map((code, position) => [
    `sample-${position}.ts`,
    code.includes('from "raft-lan') ? code : imports.join("") + code,
  ]);
  return { ...Object.fromEntries(modules), "context.d.ts": SAMPLE_CONTEXT };
}
