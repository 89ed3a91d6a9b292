import { socketURL, type TaskRef } from "../api/relay";
import type { LineTime, Stream } from "./buffer";

/** LogState is how far the output of one task has arrived. "ended" and "refused" are final. */
export interface LogState {
  phase: "connecting" | "live" | "retrying" | "ended" | "refused";
  /** Why it is retrying or refused. */
  problem?: string;
  /** Earlier output exists, or existed. */
  skipped?: boolean;
  /** The sandbox is gone, so the output is only its last few lines. */
  removed?: boolean;
}

interface Message {
  stream?: Stream;
  text?: string;
  times?: LineTime[];
  ordered?: boolean;
  cursor?: string;
  skipped?: boolean;
  gap?: boolean;
  live?: boolean;
  end?: boolean;
  removed?: boolean;
  error?: string;
  status?: number;
}

const gapNote = "\n[mezzo: output may be missing here, because the log was rotated before it was read]\n";

/** Three heartbeats of the master, in milliseconds. */
const silence = 45_000;

/**
 * followLog passes the last tail bytes of a task's output to onText, and then its new output. After a broken
 * connection it continues where it was. The returned function stops it.
 */
export function followLog(
  task: TaskRef,
  tail: number,
  onText: (stream: Stream, text: string, times?: LineTime[], ordered?: boolean) => void,
  onState: (state: LogState) => void,
) {
  let state: LogState = { phase: "connecting" };
  let cursor: string | undefined;
  let socket: WebSocket | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let failures = 0;

  const update = (change: Partial<LogState>) => {
    state = { ...state, problem: undefined, ...change };
    onState(state);
  };
  const stop = () => {
    clearTimeout(timer);
    if (!socket) return;
    const old = socket;
    old.onmessage = null;
    old.onclose = null;
    old.onopen = () => old.close(); // browsers log an error if a socket is closed while it connects
    if (old.readyState === WebSocket.OPEN) old.close();
    socket = undefined;
  };
  const retry = (problem: string) => {
    stop();
    update({ phase: "retrying", problem });
    timer = setTimeout(connect, Math.min(500 * 2 ** failures++, 8000) * (0.5 + Math.random() / 2));
  };
  const expectMessage = () => {
    clearTimeout(timer);
    timer = setTimeout(() => retry("The master is silent."), silence);
  };
  const receive = (m: Message) => {
    expectMessage();
    cursor = m.cursor ?? cursor;
    if (m.skipped) update({ skipped: true });
    // The note ends the line that the gap has cut off, so that the line is not joined to a later one.
    if (m.gap) onText(m.stream ?? "stdout", gapNote, m.times?.slice(0, 1), m.ordered);
    if (m.text) onText(m.stream ?? "stdout", m.text, m.times, m.ordered);
    if (m.live) {
      failures = 0;
      update({ phase: "live" });
    }
    if (m.end) {
      stop();
      update({ phase: "ended", removed: m.removed });
    }
    if (m.error === undefined) return;
    const status = m.status ?? 500;
    // A task that is being launched has no sandbox yet.
    if (status >= 500 || status === 429 || (status === 404 && task.starting)) return retry(m.error);
    stop();
    update({ phase: "refused", problem: m.error });
  };
  const connect = () => {
    socket = new WebSocket(socketURL(task, "log", { follow: 1, times: 1, tail, cursor }));
    socket.onmessage = (event) => receive(JSON.parse(event.data));
    socket.onclose = () => retry("The connection was lost.");
    expectMessage();
  };

  onState(state);
  connect();
  return stop;
}
