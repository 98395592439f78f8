/**
 * Stores the lessons that the user has finished under `raft simulate --ui`. The browser cannot,
 * because its storage belongs to a port, and each start has another one.
 *
 * Each lesson is an empty file, so two servers cannot overwrite each other's lessons.
 */

import { join } from "node:path";
import { listNames, makeDirectory, writeFileAtomically } from "../../base/os/file-system.ts";
import { messageOf } from "../../base/text.ts";
import { findStateDirectory } from "../../client/lookup/paths.ts";
import { labeled } from "../../diagnostics/format.ts";
import { SCENARIO_NAMES } from "../../teaching/playground/lessons.ts";
import type { LessonStore } from "../server.ts";
import type { CommandContext } from "../../cli/command.ts";

/** The folder's name is not a valid cluster name, so it cannot collide with a cluster's data. */
const FOLDER_NAME = ".finished-lessons";

/** Returns the user's finished lessons, or null if the user has no home directory. */
export function openLessonFolder({ machine, terminal }: CommandContext): LessonStore | null {
  const state = findStateDirectory(machine);
  if (state === null) return null;
  const folder = join(state, FOLDER_NAME);
  return {
    list() {
      const files = listNames(folder);
      return SCENARIO_NAMES.filter((name) => files.includes(name));
    },
    add(name) {
      try {
        makeDirectory(folder);
        writeFileAtomically(join(folder, name), new Uint8Array());
      } catch (error) {
        const warning = `cannot remember the finished lesson "${name}" for the next start: ${messageOf(error)}\nMake that path writable, or use --html FILE, whose lessons the browser remembers.`;
        terminal.printMessage(labeled("warning", warning));
      }
    },
  };
}
