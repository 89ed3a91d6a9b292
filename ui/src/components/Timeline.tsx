import type { ComponentChildren } from "preact";
import { clock, dateTime, type Moment } from "../lib/format";
import { prose } from "./Prose";
import type { Tone } from "./Status";
import { Age } from "./Time";

export interface TimelineItem {
  key: string | number;
  at: Moment;
  tone?: Tone;
  title: ComponentChildren;
  text?: ComponentChildren;
}

/** Timeline lists events in the given order. */
export function Timeline({ items }: { items: TimelineItem[] }) {
  return (
    <ol class="timeline card">
      {items.map((item) => (
        <li key={item.key}>
          <span class="muted" title={dateTime(item.at)}>
            {clock(item.at)}
          </span>
          <div>
            <span class={`status tone-${item.tone ?? "idle"}`}>
              <span>{prose(item.title)}</span>
            </span>
            {item.text && <p class="muted">{prose(item.text)}</p>}
          </div>
          <span class="muted wide">
            <Age at={item.at} ago />
          </span>
        </li>
      ))}
    </ol>
  );
}
