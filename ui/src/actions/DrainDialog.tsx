import { useState } from "preact/hooks";
import { useAnswer } from "../api/answer";
import { get, messageOf } from "../api/http";
import type { DrainedTask, DrainedVolume, DrainPlan } from "../api/services";
import type { AgentDetail } from "../api/types";
import { Loading, Notice, Prose, Status, type Tone } from "../components";
import { bytes, count, plural } from "../lib/format";
import { Confirm, GraceField, operatorCall } from "./Action";
import { commandLine } from "./commands";

/** How long jobs may finish, unless the grace period is shorter: the default of `mezzo drain`. */
const jobSeconds = 3600;

/** DrainDialog shows the scheduler's plan for a drain, and drains the agent once the user agrees. */
export function DrainDialog({ agent, onClose }: { agent: AgentDetail; onClose: () => void }) {
  const [grace, setGrace] = useState("");
  const limit = grace ? `${Number(grace)}s` : undefined;
  const [wait, setWait] = useState("");
  const usual = Math.min(jobSeconds, grace ? Number(grace) : jobSeconds);
  const seconds = wait ? Number(wait) : usual;
  const jobs = `${seconds}s`;
  const times = { max_grace_period: grace ? { seconds: Number(grace) } : undefined, job_deadline: { seconds } };
  const { plan, error } = usePlan(agent, jobs, limit);
  const run = () => operatorCall("drain_agent", { agent_id: { value: agent.id }, ...times });
  return (
    <Confirm
      title={`Drain ${agent.host}`}
      verb="Drain"
      danger
      command={commandLine(["drain"], [agent.id], { grace: limit, "job-deadline": wait ? jobs : undefined })}
      run={run}
      obstacle={agent.drain ? "A drain of this agent has begun meanwhile." : plan || error ? undefined : "Waiting for the leader's plan."}
      onClose={onClose}
    >
      <p>No new task starts on this agent until you reactivate it.</p>
      {plan && <Plan plan={plan} />}
      {error && <Notice title="Without a plan, it is unknown what will be down">{error}</Notice>}
      {!plan && !error && <Loading what="plan" />}
      <GraceField label="Seconds for which jobs may finish" placeholder={String(usual)} value={wait} onChange={setWait} />
      <GraceField label="Longest grace period in seconds" value={grace} onChange={setGrace} />
    </Confirm>
  );
}

/** usePlan asks for the plan again whenever one of the times changes, or the agent's tasks do. */
function usePlan(agent: AgentDetail, jobs: string, grace?: string): { plan?: DrainPlan; error?: string } {
  const times = `${jobs} ${grace}`;
  const { data, error, pending } = useAnswer(`${times} ${agent.tasks} ${agent.state}`, async () => ({
    times,
    plan: await get<DrainPlan>("services/drain", { agent: agent.id, grace, job_deadline: jobs }),
  }));
  // The plan stays while it is renewed, or else the user could never confirm the drain of a busy agent.
  if (data?.times === times) return { plan: data.plan };
  return pending || error === undefined ? {} : { error: messageOf(error) };
}

const outcomes: Record<DrainedTask["outcome"], [Tone, string]> = {
  down: ["bad", "will be down"],
  waits: ["warn", "keeps running for now"],
  ends: ["warn", "ends"],
  may_kill: ["warn", "may be killed"],
  finishes: ["ok", "runs to its end"],
  moves_data: ["busy", "moves with its data, briefly down"],
  restarts: ["busy", "restarts, briefly down"],
  moves: ["ok", "moves with zero downtime"],
  leaves: ["idle", "stops here"],
};

/** How many tasks and volumes the dialog lists. The gravest come first. */
const most = 100;

function Plan({ plan }: { plan: DrainPlan }) {
  const tasks = plan.tasks ?? [];
  const volumes = plan.volumes ?? [];
  const rest = Math.max(tasks.length - most, 0) + Math.max(volumes.length - most, 0);
  const hidden = (plan.hidden ?? 0) + (plan.hidden_volumes ?? 0);
  if (tasks.length + volumes.length + hidden === 0) return <p>It has no task and no volume.</p>;
  return (
    <>
      {plan.outages > 0 && (
        <p>
          <b>
            {plural(plan.outages, "service")} will be down, or lose {plan.outages === 1 ? "its" : "their"} quorum.
          </b>
        </p>
      )}
      {!!plan.jobs_killed && (
        <p>
          <b>{plural(plan.jobs_killed, "job")} may be killed.</b>
        </p>
      )}
      <ul class="drain-plan" aria-label="Plan">
        {tasks.slice(0, most).map((task) => {
          const [tone, label] = outcomes[task.outcome] ?? ["warn", task.outcome];
          return (
            <li key={`${task.team} ${task.task}`}>
              <b>{task.name}</b>
              <Status state={task.outcome} tone={tone} label={label} />
              <span class="muted">
                <Prose text={[task.team && `team ${task.team}`, task.to && `to ${task.to}`, task.detail].filter(Boolean).join(" · ")} />
              </span>
            </li>
          );
        })}
        {volumes.slice(0, most).map((volume) => (
          <li key={`${volume.team} ${volume.name} ${volume.stored}`}>
            <b>{volume.name}</b>
            <Status state="volume" tone={volume.to ? "busy" : "idle"} label={fate(volume)} />
            <span class="muted">
              volume of team {volume.team}
              {!!volume.bytes && ` · ${bytes(volume.bytes)}`}
              {volume.detail && <Prose text={` · ${volume.detail}`} />}
              {volume.stored && " · no restore can use them while this machine is off"}
            </span>
          </li>
        ))}
      </ul>
      {rest > 0 && <p class="muted">The command below shows {count(rest)} more.</p>}
      {!!plan.hidden && (
        <p class="muted">
          Tasks that you may not see: {count(plan.hidden)}, of which {count(plan.hidden_down ?? 0)} will be down or end.
        </p>
      )}
      {!!plan.hidden_volumes && (
        <p class="muted">
          Volumes that you may not see: {count(plan.hidden_volumes)}, of which {count(plan.hidden_moves ?? 0)} will move.
        </p>
      )}
    </>
  );
}

const fate = (volume: DrainedVolume) => (volume.stored ? "its snapshots stay here" : volume.to ? `moves to ${volume.to}` : "stays here");
