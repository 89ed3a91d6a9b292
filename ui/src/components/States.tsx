import type { ComponentChildren } from "preact";
import { Command } from "./Command";
import { prose } from "./Prose";
import type { Tone } from "./Status";

/** Empty takes the place of content that does not exist. Its children and its command say what to do. */
export function Empty({ title, command, children }: { title: string; command?: string; children?: ComponentChildren }) {
  return (
    <div class="empty card">
      <strong>{title}</strong>
      {children && <p class="muted">{prose(children)}</p>}
      {command && <Command text={command} />}
    </div>
  );
}

/** Loading becomes visible only after a moment, so that fast answers cause no flicker. */
export function Loading({ what = "" }: { what?: string }) {
  return (
    <p class="loading muted" role="status">
      Loading{what && ` ${what}`}…
    </p>
  );
}

/** Notice is a message that the user should not miss, such as why a task failed. */
export function Notice({ tone = "warn", title, children }: { tone?: Tone; title?: ComponentChildren; children?: ComponentChildren }) {
  return (
    <div class={`notice tone-${tone}`} role={tone === "bad" ? "alert" : "status"}>
      {title && <strong>{prose(title)}</strong>}
      {children && <div>{prose(children)}</div>}
    </div>
  );
}
