import { Lines } from "./Lines";
import "./logs.css";
import { type Source, useLogs } from "./useLogs";

/** LastLines shows the end of a task's log. */
export function LastLines({ source }: { source: Source }) {
  const { lines, states } = useLogs([source], 4096);
  const { phase, problem } = states[0] ?? {};
  return (
    <div class="log card log-short" role="log" aria-label="Last output" aria-live="off">
      <Lines lines={lines.slice(-12)} />
      {!lines.length && (
        <p class="log-note muted">{problem ?? (phase === "connecting" ? "Loading the output…" : "There was no output.")}</p>
      )}
    </div>
  );
}
