import type { Task } from "../api/types";
import { Status } from "../components";

/** TaskStatus shows the state of a task, or the more telling fact that it is unhealthy, is stalled or ran out of memory. */
export function TaskStatus({ task }: { task: Task }) {
  if (task.memory_killed) return <Status state="failed" label="out of memory" />;
  if (task.health_unknown) return <Status state="unknown" label="health unknown" />;
  if (task.healthy === false) return <Status state="unhealthy" />;
  if (task.stall && task.state === "running") return <Status state="stalled" tone="warn" />;
  return <Status state={task.state} label={task.state === "failed" && task.exit_code ? `failed (${task.exit_code})` : undefined} />;
}
