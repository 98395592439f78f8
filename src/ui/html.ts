/** Assembles the page as one HTML document that refers to no other file. */

import { createHash } from "node:crypto";
import type { Recording } from "../trace/events.ts";
import { PAGE_SIGNATURE, RECORDING_ELEMENT_ID } from "./portable/api.ts";
import type { Bundle } from "./bundle.ts";
import { bundle } from "./bundle.ts" with { type: "macro" };

const SCRIPT = bundle("page/main.tsx");
const STYLE = bundle("page/style.css");

/**
 * The Content-Security-Policy of the page. It permits only the page's own script and style sheet,
 * and requests to the page's own server.
 */
export const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  `script-src '${hashOf(SCRIPT.code)}'`,
  `style-src '${hashOf(STYLE.code)}'`,
  "img-src data:",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
].join("; ");

/**
 * Returns the HTML of the page.
 *
 * @param recording - The simulation to replay, or null for the page of a running cluster.
 */
export function renderPage(recording: Recording | null): string {
  // With "<" escaped, no entry in the recording can end the script element.
  const json = JSON.stringify(recording).replaceAll("<", "\\u003c");
  return [
    "<!doctype html>",
    '<html lang="en">',
    "<head>",
    '<meta charset="utf-8">',
    `<meta http-equiv="Content-Security-Policy" content="${CONTENT_SECURITY_POLICY}">`,
    '<meta name="viewport" content="width=device-width, initial-scale=1">',
    '<link rel="icon" href="data:,">',
    "<title>raft</title>",
    `<style>${STYLE.code}</style>`,
    "</head>",
    "<body>",
    "<noscript>This page needs JavaScript.</noscript>",
    '<div id="app"></div>',
    ...(recording === null
      ? []
      : [`<script type="application/json" id="${RECORDING_ELEMENT_ID}">${json}</script>`]),
    ...licenseComments(SCRIPT),
    `<script type="module">${SCRIPT.code}</script>`,
    "</body>",
    "</html>",
    PAGE_SIGNATURE,
    "",
  ].join("\n");
}

function licenseComments({ licenses }: Bundle): string[] {
  return Object.entries(licenses).map(
    ([name, text]) =>
      `<!-- This page contains code from ${name}, under this license.\n\n${text}-->`,
  );
}

function hashOf(text: string): string {
  return `sha256-${createHash("sha256").update(text).digest("base64")}`;
}
