/** Operates the playground as a user does. This file does not depend on a test runner. */

import type { Locator, Page } from "playwright-core";
import type { NodeId } from "../../../src/base/types.ts";
import { LESSONS, type ScenarioName } from "../../../src/teaching/playground/lessons.ts";
import { type RuleName, RULES } from "../../../src/teaching/playground/rules.ts";
import { region } from "./live-page.ts";

/** The number of presses of Tab after which an element counts as unreachable. */
const MAX_TAB_STOPS = 150;

/** The page of a simulation. Each method returns when the simulator has finished. */
export class PlaygroundDriver {
  readonly page: Page;
  readonly #device: "mouse" | "keyboard";

  /** @param device - With "keyboard", the driver operates buttons only with Tab and Enter. */
  constructor(page: Page, device: "mouse" | "keyboard" = "mouse") {
    this.page = page;
    this.#device = device;
  }

  /** Waits until the page shows the requested run, or the reason why it cannot. */
  async waitUntilReady(): Promise<void> {
    await this.page.locator('[data-is-busy="false"]').waitFor();
  }

  /** Opens a scenario from the menu. A challenge opens at the end of its preparation. */
  async openLesson(name: ScenarioName): Promise<void> {
    await this.press("Lessons");
    const title = this.page.getByText(LESSONS[name].title, { exact: true });
    await this.#activate(this.page.locator("dialog button", { has: title }));
  }

  /** Presses the first button with this name. Nodes, messages and entries are buttons too. */
  press(name: string | RegExp): Promise<void> {
    return this.#activate(this.page.getByRole("button", { name, exact: true }).first());
  }

  /** Selects a node, and presses one of its buttons, such as "Crash" or "Cut off". */
  async actOnNode(id: NodeId, button: string): Promise<void> {
    await this.press(new RegExp(`^Node ${id}:`));
    await this.press(button);
  }

  /** Sends an entry to a node. */
  async send(id: NodeId, text: string): Promise<void> {
    await this.press(new RegExp(`^Node ${id}:`));
    const field = this.page.getByRole("textbox", { name: "Entry" });
    if (this.#device === "mouse") await field.fill(text);
    else {
      await this.#tabTo(field);
      await this.page.keyboard.type(text);
    }
    await this.press("Send");
  }

  /** Selects the link between two nodes, and cuts or heals it. */
  async actOnLink(a: NodeId, b: NodeId, button: "Cut link" | "Heal link"): Promise<void> {
    const link = this.page.getByLabel(
      `Link between nodes ${Math.min(a, b)} and ${Math.max(a, b)}:`,
    );
    if (this.#device === "keyboard") await this.#activate(link);
    else {
      // A message may cover the link, but then the message's inspector has the same button.
      const { x, y, width, height } = (await link.boundingBox())!;
      await this.page.mouse.click(x + width / 2, y + height / 2);
    }
    await this.press(button);
  }

  /** Selects a message, and presses "Drop", "Delay 50 ms" or "Delay 2 s". */
  async actOnMessage(from: NodeId, to: NodeId, button: string): Promise<void> {
    await this.press(new RegExp(`^Message from node ${from} to node ${to},`));
    await this.press(button);
  }

  /** Opens the rules, switches one of them on or off, and returns to the run. */
  async flip(name: RuleName): Promise<void> {
    await this.press("Rules");
    await this.#activate(this.page.getByRole("switch", { name: RULES[name].title }));
    await this.press("Back to the run");
  }

  /** Returns the state of the challenge at the current step: "open", "solved" or "failed". */
  verdict(): Promise<string | null> {
    return region(this.page, "Challenge").getAttribute("data-status");
  }

  /** Returns the inspector's fields by name. */
  async fields(): Promise<Record<string, string>> {
    const inspector = region(this.page, "Inspector");
    const names = await inspector.locator("dt").allTextContents();
    const values = await inspector.locator("dd").allTextContents();
    return Object.fromEntries(names.map((name, at) => [name, values[at]!]));
  }

  async #activate(button: Locator): Promise<void> {
    if (this.#device === "mouse") await button.click();
    else {
      await this.#tabTo(button);
      await this.page.keyboard.press("Enter");
    }
    await this.waitUntilReady();
  }

  async #tabTo(target: Locator): Promise<void> {
    const element = await target.elementHandle();
    for (let stops = 0; stops < MAX_TAB_STOPS; stops++) {
      const key = await element.evaluate((node) => {
        const order = node.ownerDocument.activeElement.compareDocumentPosition(node);
        if (order === 0) return null;
        return order & node.DOCUMENT_POSITION_FOLLOWING ? "Tab" : "Shift+Tab";
      });
      if (key === null) return;
      await this.page.keyboard.press(key);
    }
    throw new Error("Tab does not reach the element");
  }
}
