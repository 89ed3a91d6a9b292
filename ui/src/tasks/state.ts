import type { Task } from "../api/types";
import { capital, unix, words } from "../lib/format";

const live = ["waiting", "staging", "starting", "running", "killing", "unreachable", "unknown"];

/** hasEnded takes a state of any API, such as "failed" or "TASK_FAILED". */
export const hasEnded = (state: string) => !live.includes(words(state));

/** hasFailed is true for a task that ended in another state than finished or killed. */
export const hasFailed = (state: string) => hasEnded(state) && !["finished", "killed"].includes(words(state));

export const isStarting = (state: string) => ["staging", "starting"].includes(words(state));

/** outcome says in a few words why a task ended, or why it does not run. */
export function outcome(task: Task): string {
  if (task.memory_killed) return "Killed for lack of memory";
  if (task.state === "waiting") return "Waiting to start";
  if (task.state === "unreachable") return "Its agent is unreachable; the task may still run";
  if (task.health_unknown) return "Its health is unknown";
  if (task.healthy === false) return "Its health check fails";
  const state = capital(words(task.state));
  if (task.state === "failed" && task.exit_code) return `Failed with exit code ${task.exit_code}`;
  return task.reason && task.reason !== "command_executor_failed" ? `${state}: ${words(task.reason)}` : state;
}

/** The share of throttled periods from which the master lists a task under what needs attention. */
export const muchThrottling = 0.25;

export const titleOf = (task: Task) => task.name || task.id;

/** lifetime returns the seconds from a task's start to its end, if both are known. */
export function lifetime(task: Task): number | undefined {
  const [started, ended] = [unix(task.started), unix(task.ended)];
  return started && ended ? ended - started : undefined;
}
