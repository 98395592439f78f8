/**
 * Rules that confine each kind of side effect to a few files. All other code receives these
 * capabilities as parameters, which is what allows the simulator to replace them.
 */

import { forEachFile, type Rule } from "./rule.ts";
import { findAll, stripCommentsAndStrings } from "./source-text.ts";

interface SideEffect {
  readonly description: string;
  readonly pattern: RegExp;
  /** The files that may have this effect. A path that ends in a slash allows a whole folder. */
  readonly allowedIn: readonly [string, ...string[]];
  /** A line of code that has this effect. */
  readonly example: string;
}

const SIDE_EFFECTS: readonly SideEffect[] = [
  {
    description: "open a UDP socket",
    pattern: /from "(node:)?dgram"|\bBun\.udpSocket\b/g,
    allowedIn: ["src/transport/udp-socket.ts", "src/discovery/multicast-socket.ts"],
    example: 'import { createSocket } from "node:dgram";',
  },
  {
    description: "serve HTTP or open a TCP socket",
    pattern: /from "(node:)?(https?|net|http2|tls)"|\bBun\.(serve|listen|connect)\b/g,
    allowedIn: [
      "src/http/gateway.ts",
      "src/ui/server.ts",
      "src/etcd/transport/",
      "src/cli/kv/connection.ts",
    ],
    example: 'import { createServer } from "node:http";',
  },
  {
    description: "access files",
    pattern: /from "(node:)?fs(\/promises)?"|\bBun\.(file|write)\b/g,
    allowedIn: ["src/os/"],
    example: 'import { readFileSync } from "node:fs";',
  },
  {
    description: "call native code or SQLite",
    pattern: /from "bun:(ffi|sqlite)"/g,
    allowedIn: ["src/os/", "src/storage/directory/lock.ts"],
    example: 'import { dlopen } from "bun:ffi";',
  },
  {
    description: "read a clock",
    pattern:
      /\bDate\.now\b|\bnew Date\(\)|\bperformance\.now\b|\bprocess\.hrtime\b|\bBun\.nanoseconds\b/g,
    // The web page runs in a browser, so the simulator never runs it.
    allowedIn: ["src/os/clock.ts", "src/ui/page/"],
    example: "const nowMs = Date.now();",
  },
  {
    description: "draw random numbers",
    pattern: /\bMath\.random\b|\brandom(Bytes|UUID|Int|Fill)|\bgetRandomValues\b/g,
    allowedIn: ["src/os/entropy.ts"],
    example: 'import { randomBytes } from "node:crypto";',
  },
  {
    description: "exit the process",
    pattern: /\bprocess\.(exit|abort|reallyExit)\b/g,
    allowedIn: ["src/cli/main.ts"],
    example: "process.exit(1);",
  },
];

/** The files to which the rules apply. The examples are users' programs, and are not simulated. */
const PRODUCT_CODE = /^src\/(?!examples\/).*\.tsx?$/;

/** One rule for each kind of side effect. */
export const SIDE_EFFECT_RULES: readonly Rule[] = SIDE_EFFECTS.map(
  ({ description, pattern, allowedIn, example }): Rule => ({
    title: `only ${allowedIn.join(" and ")} may ${description}`,
    check: forEachFile(PRODUCT_CODE, (text, path) =>
      allowedIn.some((prefix) => path.startsWith(prefix))
        ? []
        : findAll(stripCommentsAndStrings(text), pattern),
    ),
    invalid: [{ "src/client/a.ts": example }],
    valid: [
      { [allowedIn[0].replace(/\/$/, "/a.ts")]: example },
      { "src/client/a.ts": `// ${example}` },
      { "test/a.test.ts": example },
      { "src/examples/a.ts": example },
    ],
  }),
);
