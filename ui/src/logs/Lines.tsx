import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { clock, dateTime, none } from "../lib/format";
import { plain, spans } from "./ansi";
import type { Line } from "./buffer";

/** Lines are rendered in blocks. New output then costs one block, and the browser skips the layout of hidden ones. */
const blockSize = 100;
const maxMarks = 8;

interface Props {
  lines: Line[];
  /** Marks the places that match. It must have the flag "g". */
  pattern?: RegExp;
  /** Shows the source of each line. */
  labelled?: boolean;
  /** Shows the time of each line. */
  timed?: boolean;
}

/** Lines shows output of tasks. It only ever makes text nodes of it. */
export function Lines({ lines, ...rest }: Props) {
  const blocks = new Map<number, Line[]>();
  for (const line of lines) {
    const number = Math.floor(line.id / blockSize);
    const block = blocks.get(number);
    if (block) block.push(line);
    else blocks.set(number, [line]);
  }
  return (
    <>
      {[...blocks].map(([number, block]) => (
        <Block key={number} lines={block} {...rest} />
      ))}
    </>
  );
}

function Block({ lines, pattern, labelled, timed }: Props) {
  return useMemo(
    () => (
      <div class="log-block" style={{ containIntrinsicBlockSize: `auto ${lines.length * 19}px` }}>
        {lines.map((line) => (
          <div key={line.id} class={line.stream === "stderr" ? "log-line log-stderr" : "log-line"}>
            {timed && <Time millis={line.time} />}
            {labelled && (
              <span class="log-source" style={{ "--source": `var(--series-${colorOf(line.source)})` }}>
                {line.source}{" "}
              </span>
            )}
            <span class="log-text">{pattern ? marked(plain(line.text), pattern) : colored(line.text)}</span>
          </div>
        ))}
      </div>
    ),
    // Finished lines never change, and unfinished ones are at the end.
    [lines.length, lines[0], lines.at(-1), pattern, labelled, timed],
  );
}

/** exactTime returns the local time of a line, as "2026-12-26 14:05:09.042". */
export const exactTime = (millis?: number) => (millis ? `${dateTime(millis / 1000)}.${String(millis % 1000).padStart(3, "0")}` : none);

/** Time has the date only if that is not today's. */
function Time({ millis }: { millis?: number }) {
  const format = new Date(millis ?? 0).toDateString() === new Date().toDateString() ? clock : dateTime;
  return (
    <span class="log-time" title={millis ? exactTime(millis) : "The time is unknown"}>
      {format(millis && millis / 1000)}{" "}
    </span>
  );
}

/** colorOf returns 1 to 8. Labels that differ only in their last digit get different colours. */
const colorOf = (label: string) => ([...label].reduce((sum, c) => sum + c.charCodeAt(0), 0) % 8) + 1;

const colored = (text: string) => spans(text).map((span) => (span.style ? <span class={span.style}>{span.text}</span> : span.text));

function marked(text: string, pattern: RegExp): ComponentChildren {
  const parts: ComponentChildren[] = [];
  let start = 0;
  for (const match of text.matchAll(pattern)) {
    if (parts.length === 2 * maxMarks) break;
    parts.push(text.slice(start, match.index), <mark>{match[0]}</mark>);
    start = match.index + match[0].length;
  }
  return [...parts, text.slice(start)];
}
