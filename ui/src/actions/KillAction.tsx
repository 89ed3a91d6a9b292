import { useState } from "preact/hooks";
import { post } from "../api/http";
import type { OneOff } from "../api/services";
import type { Caller, TaskDetail } from "../api/types";
import { go, href } from "../lib/router";
import { hasEnded } from "../tasks/state";
import { Action, Confirm, GraceField, operatorCall } from "./Action";
import { commandLine } from "./commands";
import { KillEffects, killObstacle, useKillPlan } from "./KillPlan";
import { teamFlag, useMember } from "./permissions";

const managesJobs = (me: Caller | undefined) => !!me?.may.includes("manage_services");

/** KillAction ends a task. For a one-off job it ends the job for good, if the user may change the team's jobs. */
export function KillAction({ task }: { task: TaskDetail }) {
  const me = useMember(task.team);
  const Dialog = task.one_off && managesJobs(me) ? JobTaskDialog : TaskDialog;
  return (
    <Action label="Kill" offered={task.may.includes("kill") && !hasEnded(task.state) && (!task.one_off || !!me)}>
      {(close) => <Dialog task={task} team={teamFlag(me, task.team)} onClose={close} />}
    </Action>
  );
}

/** KillJobAction ends a job, a whole array or a gang for good. */
export function KillJobAction({ team, job }: { team: string; job: OneOff }) {
  const me = useMember(team);
  const command = commandLine(["queue", "kill"], [job.id], { team: teamFlag(me, team) });
  return (
    <Action label="Kill" offered={managesJobs(me) && !job.ended}>
      {(close) => <JobDialog team={team} id={job.id} command={command} onClose={close} />}
    </Action>
  );
}

function JobDialog({ team, id, command, onClose }: { team: string; id: string; command: string; onClose: () => void }) {
  const plan = useKillPlan(team, id);
  const run = () => post("services/one-offs/kill", { team, id });
  return (
    <Confirm title={`Kill ${id}`} verb="Kill" danger command={command} run={run} obstacle={killObstacle(plan)} onClose={onClose}>
      <KillEffects live={plan} />
    </Confirm>
  );
}

interface TaskProps {
  task: TaskDetail;
  /** The value of --team. */
  team?: string;
  onClose: () => void;
}

/** JobTaskDialog kills the job of a task. The row of an array's waiting elements has the array's ID, and so stands for all of it. */
function JobTaskDialog({ task, team, onClose }: TaskProps) {
  const [grace, setGrace] = useState("");
  const duration = grace ? `${Number(grace)}s` : undefined;
  const plan = useKillPlan(task.team, task.id);
  const run = async () => {
    await post("services/one-offs/kill", { team: task.team, id: task.id, grace: duration });
    if (task.state === "waiting") go(href(["tasks"])); // a task that never ran leaves no page
  };
  const command = commandLine(["kill"], [task.id], { grace: duration, team });
  return (
    <Confirm
      title={`Kill ${task.name || task.id}`}
      verb="Kill"
      danger
      command={command}
      run={run}
      obstacle={killObstacle(plan)}
      onClose={onClose}
    >
      <KillEffects live={plan} />
      {plan.data?.running !== 0 && <GraceField label="Grace period in seconds" value={grace} onChange={setGrace} />}
    </Confirm>
  );
}

function TaskDialog({ task, team, onClose }: TaskProps) {
  const [grace, setGrace] = useState("");
  const run = () =>
    operatorCall("kill_task", {
      framework_id: { value: task.framework },
      task_id: { value: task.id },
      kill_policy: grace ? { grace_period: { nanoseconds: Number(grace) * 1e9 } } : undefined,
    });
  const command = commandLine(["kill"], [task.id], { grace: grace ? `${Number(grace)}s` : undefined, team });
  const obstacle = task.may.includes("kill") ? undefined : "The task has ended, or its agent is away.";
  return (
    <Confirm title={`Kill ${task.name || task.id}`} verb="Kill" danger command={command} run={run} obstacle={obstacle} onClose={onClose}>
      <p>The task on {task.host} gets SIGTERM, and SIGKILL after its grace period. Its logs and files are kept.</p>
      {task.one_off ? <ForeignJob task={task} /> : <p>{afterwards(task)}</p>}
      <GraceField label="Grace period in seconds" value={grace} onChange={setGrace} />
    </Confirm>
  );
}

function afterwards({ run, service, framework_name }: TaskDetail): string {
  if (run) return `Run ${run} of the job ${service} loses this task.`;
  if (service) return `The service ${service} replaces it as its restart policy says. To stop the service, scale it to 0.`;
  return `Its framework, ${framework_name}, decides whether to start another one.`;
}

/** ForeignJob says what follows for a job of which the user may kill only the task. */
function ForeignJob({ task }: { task: TaskDetail }) {
  const plan = useKillPlan(task.team, task.id);
  return (
    <>
      <p>
        {plan.data?.job.gang && "The other ranks of its gang are killed too. "}
        You are no member of team {task.team}, so the job's own terms decide whether it starts again or ends.
      </p>
      <KillEffects live={plan} ends={false} />
    </>
  );
}
