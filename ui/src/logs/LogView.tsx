import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { relayURL } from "../api/relay";
import { Choice, Filter, Notice, Status } from "../components";
import { count, plural } from "../lib/format";
import { useParam } from "../lib/router";
import { plain } from "./ansi";
import type { Line } from "./buffer";
import type { LogState } from "./follow";
import { exactTime, Lines } from "./Lines";
import "./logs.css";
import { type Logs, type Source, useLogs } from "./useLogs";

const streams = [
  ["", "All"],
  ["stdout", "stdout"],
  ["stderr", "stderr"],
] as const;

/** Bytes of each task's log to begin with, and after "Show more". */
const tails = { one: 64 << 10, merged: 8 << 10, more: 512 << 10 };

interface Props {
  sources: Source[];
  /** Shows which task wrote each line. */
  merged?: boolean;
  /** The name of a downloaded file of merged output. */
  name?: string;
  /** Further controls. */
  children?: ComponentChildren;
}

/** LogView follows the output of tasks. It stands still while the user has scrolled up. */
export function LogView({ sources, merged, name = "output", children }: Props) {
  const [filter, setFilter] = useParam("find");
  const [stream, setStream] = useParam("stream");
  const [wrap, setWrap] = useState(true);
  const [timed, setTimed] = useState(true);
  const [more, setMore] = useState(false);
  /** The output as it was when the view stopped following. */
  const [frozen, setFrozen] = useState<Logs>();
  const logs = useLogs(sources, more ? tails.more : merged ? tails.merged : tails.one);

  const { lines: all, dropped } = frozen ?? logs;
  // The filter is plain text, so that a link can't make the tab run a slow expression.
  const pattern = useMemo(() => (filter ? new RegExp(filter.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "gi") : undefined), [filter]);
  const shown = useMemo(
    () => all.filter((line) => (!stream || line.stream === stream) && (!pattern || plain(line.text).search(pattern) >= 0)),
    [all, stream, pattern],
  );

  const box = useRef<HTMLDivElement>(null);
  const lastTop = useRef(0);
  useLayoutEffect(() => {
    if (frozen || !box.current) return;
    box.current.scrollTop = box.current.scrollHeight;
    lastTop.current = box.current.scrollTop;
  }, [shown, frozen, wrap, timed]);
  const onScroll = () => {
    if (!box.current) return;
    const { scrollTop, scrollHeight, clientHeight } = box.current;
    const atEnd = scrollHeight - scrollTop - clientHeight < 8;
    if (!atEnd && scrollTop < lastTop.current) setFrozen((old) => old ?? logs);
    if (atEnd && scrollTop > lastTop.current) setFrozen(undefined);
    lastTop.current = scrollTop;
  };
  const showMore = () => {
    setFrozen(undefined);
    setMore(true);
  };

  const single = merged ? undefined : sources[0];
  const skipped = logs.states.some((state) => state.skipped);
  const removed = logs.states.some((state) => state.removed);
  return (
    <div class="stack">
      <div class="toolbar">
        <Filter label="Filter lines" value={filter} onChange={setFilter} />
        <Choice label="Stream" options={streams} value={stream} onChange={setStream} />
        {children}
        <label class="check">
          <input type="checkbox" checked={wrap} onChange={() => setWrap(!wrap)} /> Wrap
        </label>
        <label class="check">
          <input type="checkbox" checked={timed} onChange={() => setTimed(!timed)} /> Times
        </label>
        <span class="buttons end">
          {single && !removed ? (
            ["stdout", "stderr"].map((file) => (
              <a key={file} class="button" href={relayURL(single, "log", { stream: file, download: 1 })} download>
                Download {file}
              </a>
            ))
          ) : (
            <button
              type="button"
              disabled={!shown.length}
              title={shown.length ? undefined : "There is no line to download."}
              onClick={() => save(name, shown, timed, merged)}
            >
              Download these lines
            </button>
          )}
        </span>
      </div>
      <Problems sources={sources} states={logs.states} merged={merged} />
      <div class="log card">
        <div
          ref={box}
          class={wrap ? "log-lines" : "log-lines log-nowrap"}
          role="log"
          aria-label="Output"
          aria-live="off"
          tabIndex={0}
          onScroll={onScroll}
        >
          {(skipped || dropped || removed) && (
            <p class="log-note muted">
              {removed ? "The agent has deleted the task's files, and kept only the last output." : "Earlier output is not shown."}{" "}
              {!removed && !more && !dropped && (
                <button type="button" onClick={showMore}>
                  Show more
                </button>
              )}
              {!removed && (more || dropped) && (merged ? "Each task's page has its full download." : "The download has all that is kept.")}
            </p>
          )}
          <Lines key={more} lines={shown} pattern={pattern} labelled={merged} timed={timed} />
          {!shown.length && <p class="log-note muted">{emptyText(logs, all.length > 0)}</p>}
        </div>
        <div class="log-foot">
          <Progress states={logs.states} paused={!!frozen} />
          <span class="muted">
            {shown.length < all.length ? `${count(shown.length)} of ${plural(all.length, "line")}` : plural(all.length, "line")}
          </span>
          {(frozen || !logs.states.every(isOver)) && (
            <button type="button" class={frozen ? "primary" : "quiet"} onClick={() => setFrozen(frozen ? undefined : logs)}>
              {!frozen ? "Pause" : logs.states.every(isOver) ? "Go to the end" : "Follow"}
            </button>
          )}
        </div>
      </div>
    </div>
  );
}

const isOver = (state: LogState) => state.phase === "ended" || state.phase === "refused";

function emptyText({ states }: Logs, filtered: boolean): string {
  if (filtered) return "No line matches.";
  if (states.some((state) => state.phase === "live")) return "No output yet. New lines appear here.";
  if (states.some((state) => !isOver(state))) return "Loading the output…";
  return states.some((state) => state.phase === "refused") ? "The output can't be read." : "There was no output.";
}

function Progress({ states, paused }: { states: LogState[]; paused: boolean }) {
  if (states.every(isOver)) return <Status state="ended" label="End of the output" />;
  if (paused) return <Status state="paused" label="Paused" />;
  if (states.some((state) => state.phase === "live")) return <Status state="running" label="Following" />;
  return <Status state="starting" label="Connecting" />;
}

function Problems({ sources, states, merged }: { sources: Source[]; states: LogState[]; merged?: boolean }) {
  const failed = sources.flatMap((source, i) =>
    states[i]?.problem && !source.starting && !source.explained ? [{ source, ...states[i] }] : [],
  );
  const first = failed[0];
  if (!first) return null;
  const labels = new Set(failed.map(({ source }) => source.label)); // A replica can have several tasks.
  const whose = merged ? ` of ${[...labels].join(", ")}` : "";
  return (
    <Notice title={`The output${whose} can't be read${first.phase === "retrying" ? " now. Trying again…" : ""}`}>{first.problem}</Notice>
  );
}

/** save downloads lines as a file. Its type keeps a browser from rendering it in the page's origin. */
function save(name: string, lines: Line[], timed: boolean, labelled?: boolean): void {
  const texts = lines.map(
    (line) => `${timed ? `${exactTime(line.time)} ` : ""}${labelled ? `${line.source} | ` : ""}${plain(line.text)}\n`,
  );
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(texts, { type: "application/octet-stream" }));
  link.download = `${name}.log`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
}
