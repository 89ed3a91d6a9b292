export type Stream = "stdout" | "stderr";

export interface Line {
  /** Rises by one from each line to the next. */
  id: number;
  /** The label of the task that wrote it. */
  source: string;
  stream: Stream;
  /** Without the line break. It may have escape sequences. */
  text: string;
  /** When the agent got its beginning, in Unix milliseconds; undefined if that is unknown. */
  time?: number;
  /** The latest time of its task so far. Sorting by it keeps each task's log in order, even if a clock is set back. */
  order: number;
}

/** LineTime is the Go type web.LogTime. */
export interface LineTime {
  line: number;
  unix_millis?: number;
}

type Draft = Omit<Line, "id">;

/** The buffer drops its oldest lines beyond these limits. */
export const maxLines = 10_000;
export const maxCharacters = 2 << 20;
/** A longer line is split, so that output without line breaks stays bounded too. */
export const maxLineLength = 4096;

/** LogBuffer joins pieces of several streams into lines, merges them by time, and keeps the latest ones. */
export class LogBuffer {
  /** True once a line has been dropped. */
  dropped = false;
  #lines: Line[] = [];
  /** The sum of the lengths of #lines. */
  #characters = 0;
  #nextID = 0;
  /** The unfinished last line of each stream. */
  #open = new Map<string, Draft>();
  /** The Line.order of each task's last line. If its agent does not order the streams, each of them has an entry. */
  #orders = new Map<string, number>();

  /** add takes any piece of a stream, and the times of its lines. ordered is the field of the Go type web.LogEvent. */
  add(source: string, stream: Stream, piece: string, times: LineTime[] = [], ordered = false): void {
    let [start, line] = [0, 0];
    let time: number | undefined;
    for (const next of times) {
      let end = start;
      for (; line < next.line && end < piece.length; line++) end = piece.indexOf("\n", end) + 1 || piece.length;
      if (end > start) this.#add(source, stream, piece.slice(start, end), ordered, time);
      start = end;
      time = next.unix_millis;
    }
    this.#add(source, stream, piece.slice(start), ordered, time);
    this.#trim();
  }

  /** finish ends the unfinished lines of a task that will write no more. */
  finish(source: string): void {
    for (const line of [...this.#open.values()]) {
      if (line.source === source) this.add(source, line.stream, "\n");
    }
  }

  /** snapshot returns the lines, with the unfinished ones at the end. */
  snapshot(): Line[] {
    this.#sort();
    const open = [...this.#open.values()].map((line, i) => ({ ...line, id: this.#nextID + i, text: line.text.replace(/\r$/, "") }));
    return this.#lines.concat(open);
  }

  /** #add takes text of one time. A carriage return ends a line too, so that output can't hide earlier output. */
  #add(source: string, stream: Stream, piece: string, ordered: boolean, time?: number): void {
    const key = `${stream} ${source}`;
    const orderKey = ordered ? `both ${source}` : key;
    const order = Math.max(this.#orders.get(orderKey) ?? 0, time ?? 0);
    this.#orders.set(orderKey, order);
    const fresh: Draft = { source, stream, text: "", time, order };
    let draft = this.#open.get(key) ?? fresh;
    // A carriage return at the very end may be the first half of "\r\n".
    const parts = (draft.text + piece).split(/\r?\n|\r(?!$)/);
    const last = parts.pop() ?? "";
    for (const part of parts) {
      this.#push(draft, this.#pushOverflow(draft, part));
      draft = fresh;
    }
    const text = this.#pushOverflow(draft, last);
    if (text) this.#open.set(key, { ...draft, text });
    else this.#open.delete(key);
  }

  /** #pushOverflow adds full lines from the start of a long text, and returns the rest. */
  #pushOverflow(draft: Draft, text: string): string {
    let start = 0;
    for (; text.length - start > maxLineLength; start += maxLineLength) this.#push(draft, text.slice(start, start + maxLineLength));
    return text.slice(start);
  }

  #push(draft: Draft, text: string): void {
    this.#lines.push({ ...draft, id: this.#nextID++, text });
    this.#characters += text.length;
  }

  /** #sort replaces all lines from the first one that moves, so that Lines renders their blocks again. */
  #sort(): void {
    const first = this.#nextID - this.#lines.length;
    let moved = false;
    this.#lines = this.#lines
      .sort((a, b) => a.order - b.order)
      .map((line, i) => {
        moved ||= line.id !== first + i;
        return moved ? { ...line, id: first + i } : line;
      });
  }

  #trim(): void {
    if (this.#lines.length > maxLines || this.#characters > maxCharacters) this.#sort();
    let n = 0;
    for (; this.#lines.length - n > maxLines || this.#characters > maxCharacters; n++) this.#characters -= this.#lines[n]?.text.length ?? 0;
    this.#lines.splice(0, n);
    this.dropped ||= n > 0;
  }
}
