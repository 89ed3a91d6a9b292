import type { Task } from "../api/types";
import { Notice, Prose, type Tone } from "../components";
import { bytes, cpus, percent, plural } from "../lib/format";
import { linkTo } from "../lib/router";
import { hasEnded, hasFailed, isStarting, muchThrottling, outcome } from "./state";

/** StallText says what a stalled task waits for, and links to the neighbour that causes it. */
export function StallText({ task: { stall } }: { task: Task }) {
  return (
    <>
      {stall?.message} {stall?.cause && <a href={linkTo(stall.cause)}>Open {stall.cause.name}</a>}
    </>
  );
}

/** Why says what is wrong with a task, and what to do about it. It shows nothing for a task that is well. */
export function Why({ task }: { task: Task }) {
  const { used } = task;
  const raise = (key: string, flag: string) =>
    task.service ? (
      <>
        Raise <code>{key}</code> in the Compose file.
      </>
    ) : task.built_in ? (
      <>
        Raise it with <code>mezzo run {flag}</code>.
      </>
    ) : (
      "Raise it in the framework."
    );
  if (task.state === "running" && task.healthy !== false && !task.health_unknown) {
    return (
      <>
        {!!used?.oom_kills && (
          <Notice title={`The kernel has killed ${plural(used.oom_kills, "process", "processes")} for lack of memory`}>
            {!!task.mem_limit_bytes && (
              <>
                Its limit is {bytes(task.mem_limit_bytes)}. {raise("mem_limit", "--mem")}
              </>
            )}
          </Notice>
        )}
        {(used?.throttled ?? 0) >= muchThrottling && (
          <Notice title={`Its CPU limit stops it in ${percent(used?.throttled)} of all periods`}>
            The limit is {cpus(task.cpu_limit)} CPUs. {raise("cpus", "--cpu-limit")}
          </Notice>
        )}
      </>
    );
  }
  if (task.state === "finished" || (!task.message && (isStarting(task.state) || task.state === "killing"))) return null;
  const calm = hasEnded(task.state) || isStarting(task.state) || task.state === "killing";
  const tone: Tone = hasFailed(task.state) || task.memory_killed ? "bad" : calm ? "idle" : "warn";
  return (
    <Notice tone={tone} title={outcome(task)}>
      {task.message && task.message !== `Command exited with status ${task.exit_code}` && <Prose text={task.message} />}
      {task.memory_killed && !!task.mem_limit_bytes && (used?.peak_mem_bytes ?? 0) > 0.9 * task.mem_limit_bytes && (
        <p>
          It reached its limit of {bytes(task.mem_limit_bytes)}. {raise("mem_limit", "--mem")}
        </p>
      )}
    </Notice>
  );
}
