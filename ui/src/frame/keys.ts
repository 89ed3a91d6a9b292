import { useLayoutEffect } from "preact/hooks";
import { go, href } from "../lib/router";
import { useSections } from "./sections";

export type Overlay = "search" | "help";

/** useKeys handles the keys that work on every page. Help.tsx lists them. */
export function useKeys(open: (overlay: Overlay) => void): void {
  const sections = useSections();
  useLayoutEffect(() => {
    let lastG = Number.NEGATIVE_INFINITY; // when "g" was pressed, in ms
    const actions: Record<string, (event: KeyboardEvent) => void> = {
      "/": () => open("search"),
      "?": () => open("help"),
      f: () => document.querySelector<HTMLElement>("[data-filter]")?.focus(),
      j: () => moveRow(1),
      k: () => moveRow(-1),
      g: (event) => {
        lastG = event.timeStamp;
      },
    };
    const choose = (event: KeyboardEvent) => {
      const target = event.target instanceof Element ? event.target : document.body;
      if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return undefined;
      if (target.matches("[data-filter]") && event.key === "ArrowDown") return () => moveRow(1);
      if (target.matches("input, textarea, select")) return undefined; // a terminal is a textarea
      const section = event.timeStamp - lastG < 1500 && sections.find((s) => s.key === event.key);
      lastG = Number.NEGATIVE_INFINITY;
      return section ? () => go(href([section.name])) : actions[event.key];
    };
    const handle = (event: KeyboardEvent) => {
      const action = choose(event);
      if (!action) return;
      event.preventDefault();
      action(event);
    };
    addEventListener("keydown", handle);
    return () => removeEventListener("keydown", handle);
  }, [open, sections]);
}

/** moveRow moves the focus to the next or previous row that has a link. */
function moveRow(by: 1 | -1): void {
  const rows = [...document.querySelectorAll<HTMLElement>("[data-row]")];
  const current = rows.indexOf(document.activeElement as HTMLElement);
  rows[Math.max(0, current + by)]?.focus();
}
