/** Assembles the page as one HTML document that refers to no other file. */

import { createHash } from "node:crypto";
import {
  PAGE_SIGNATURE,
  RUN_ELEMENT_ID,
  type StaticContent,
  STORY_ELEMENT_ID,
  WORKER_ELEMENT_ID,
} from "./portable/api.ts";
import { SCRIPT, STYLE, WORKER } from "./browser-code.ts";
import type { Bundle } from "./bundle.ts";

/** The license notices of the libraries in the page and its worker, by package name and version. */
export const PAGE_LICENSES = { ...SCRIPT.licenses, ...STYLE.licenses, ...WORKER.licenses };

/**
 * The Content-Security-Policy of the page. It permits only the page's own script and style sheet,
 * workers that this script creates, and requests to the page's own server.
 */
export const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  `script-src '${hashOf(SCRIPT.code)}'`,
  `style-src '${hashOf(STYLE.code)}'`,
  "worker-src blob:",
  "img-src data:",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
].join("; ");

/**
 * Returns the HTML of the page.
 *
 * @param content - What the page shows, or null for the page of a running cluster.
 */
export function renderPage(content: StaticContent | null): string {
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
    ...(content === null ? [] : contentElements(content)),
    ...licenseComments(SCRIPT),
    `<script type="module">${SCRIPT.code}</script>`,
    "</body>",
    "</html>",
    PAGE_SIGNATURE,
    "",
  ].join("\n");
}

function contentElements(content: StaticContent): string[] {
  if ("story" in content) return [jsonElement(STORY_ELEMENT_ID, content.story)];
  return [
    jsonElement(RUN_ELEMENT_ID, content),
    ...licenseComments(WORKER),
    jsonElement(WORKER_ELEMENT_ID, WORKER.code),
  ];
}

function jsonElement(id: string, value: unknown): string {
  // With "<" escaped, no text in the value can end the element.
  const json = JSON.stringify(value).replaceAll("<", "\\u003c");
  return `<script type="application/json" id="${id}">${json}</script>`;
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
