import { useState } from "preact/hooks";
import { post } from "../api/http";
import type { TaskDetail } from "../api/types";
import { go, href } from "../lib/router";
import { hasEnded } from "../tasks/state";
import { Action, Confirm, GraceField, operatorCall } from "./Action";
import { commandLine } from "./commands";

export function KillAction({ task }: { task: TaskDetail }) {
  if (!task.may.includes("kill") || hasEnded(task.state)) return null;
  const Dialog = task.state === "waiting" ? CancelDialog : KillDialog;
  return <Action label="Kill">{(close) => <Dialog task={task} onClose={close} />}</Action>;
}

/** killOneOff ends the task of `mezzo run` for good, as `mezzo kill` does. */
const killOneOff = (task: TaskDetail, grace?: string) => post("services/one-offs/kill", { team: task.team, id: task.id, grace });

function CancelDialog({ task, onClose }: { task: TaskDetail; onClose: () => void }) {
  const run = async () => {
    await killOneOff(task);
    go(href(["tasks"])); // a task that never ran leaves no page
  };
  const command = commandLine(["kill"], [task.id]);
  return (
    <Confirm title={`Kill ${task.name || task.id}`} verb="Kill" danger command={command} run={run} onClose={onClose}>
      <p>The task has not started. It stops waiting, and disappears from the list.</p>
    </Confirm>
  );
}

function KillDialog({ task, onClose }: { task: TaskDetail; onClose: () => void }) {
  const [grace, setGrace] = useState("");
  const duration = grace ? `${Number(grace)}s` : undefined;
  const run = () =>
    task.one_off
      ? killOneOff(task, duration)
      : operatorCall("kill_task", {
          framework_id: { value: task.framework },
          task_id: { value: task.id },
          kill_policy: grace ? { grace_period: { nanoseconds: Number(grace) * 1e9 } } : undefined,
        });
  const command = commandLine(["kill"], [task.id], { grace: duration });
  return (
    <Confirm title={`Kill ${task.name || task.id}`} verb="Kill" danger command={command} run={run} onClose={onClose}>
      <p>The task on {task.host} gets SIGTERM, and SIGKILL after its grace period. Its logs and files are kept.</p>
      <p>
        {task.run
          ? `Run ${task.run} of the job ${task.service} loses this task.`
          : task.service
            ? `The service ${task.service} replaces it as its restart policy says. To stop the service, scale it to 0.`
            : task.one_off
              ? "It does not start again."
              : `Its framework, ${task.framework_name}, decides whether to start another one.`}
      </p>
      <GraceField label="Grace period in seconds" value={grace} onChange={setGrace} />
    </Confirm>
  );
}
