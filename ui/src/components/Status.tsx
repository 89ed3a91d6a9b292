import { words } from "../lib/format";

/** Tone is the meaning of a colour. Each tone also has its own shape, for readers who can't tell the colours apart. */
export type Tone = "ok" | "busy" | "warn" | "bad" | "idle";

const states: Record<Exclude<Tone, "idle">, string> = {
  ok: "running,healthy,active,connected,ready,leader,follows,succeeded,in use",
  busy: "staging,starting,updating,in progress,killing,removing,draining,reconnecting,learns,empty",
  warn: "waiting,degraded,rolling back,rolled back,unhealthy,disconnected,deactivated,inactive,unknown,lagging",
  bad: "failing,failed,error,lost,dropped,unreachable,gone,sick,suspect,down",
};
const tones = new Map(Object.entries(states).flatMap(([tone, list]) => list.split(",").map((state) => [state, tone as Tone])));

/** toneOf returns the tone of a state of any API, such as "TASK_FAILED" or "rolling_back". */
export const toneOf = (state: string): Tone => tones.get(words(state)) ?? "idle";

/** Status shows a state as a mark and words. tone and label override what the state implies. */
export function Status({ state, tone, label }: { state: string; tone?: Tone; label?: string }) {
  return <span class={`status tone-${tone ?? toneOf(state)}`}>{label ?? words(state)}</span>;
}
