import type { Replica, Service } from "../api/services";
import { Age, Prose, Status, toneOf } from "../components";
import { count, words } from "../lib/format";
import { to } from "../lib/router";
import { hasEnded } from "../tasks/state";
import { policyText, type Subject } from "./subject";

const maxTiles = 120;
const onFailure = { rollback: "rolls back", pause: "pauses", continue: "goes on" };

/** isRolling is true while a rollout has tasks to show. */
export const isRolling = ({ state, rollout, tasks = [] }: Service) =>
  (state === "rolling_back" || rollout?.outcome === "in_progress") && tasks.some((task) => !hasEnded(task.state));

/** Rollout shows a start, an update or a rollback while it goes on, with a tile for each live task. */
export function Rollout({ subject: { project, service, spec } }: { subject: Subject }) {
  const { rollout, state, version, desired } = service;
  if (!isRolling(service)) return null;
  const live = (service.tasks ?? []).filter((task) => !hasEnded(task.state));
  const replaces = live.some((task) => task.version !== version);
  const updating = state !== "rolling_back" && (replaces || state === "updating");
  const target = rollout?.release ? `${updating ? " to" : ""} release ${rollout.release}` : "";
  const title = state === "rolling_back" ? "Rolling back" : `${updating ? "Updating" : "Starting"}${target}`;
  const kindOf = (task: Replica) => (task.version !== version ? "old" : task.ready ? "ready" : "starting");
  const policy = spec?.update;
  return (
    <section class="rollout card stack" aria-label="Rollout">
      <div class="toolbar">
        <h2>{title}</h2>
        <span class="muted">
          began <Age at={rollout?.started} ago />
        </span>
        <b class="end">
          {count(service.up_to_date)} of {count(desired)} ready
        </b>
      </div>
      <progress aria-label="Replicas that are ready and up to date" max={desired || 1} value={service.up_to_date} />
      <ul class="tiles">
        {live.slice(0, maxTiles).map((task) => (
          <li key={task.id} class={`tile-${kindOf(task)}`}>
            <a href={to.task(project.framework_id ?? "", task.id)}>
              <b>
                {service.name}.{task.slot}
              </b>{" "}
              <span class="muted">{task.version === version ? "new" : "old"}</span>
              <Status state={kindOf(task)} label={task.ready ? "ready" : task.state === "TASK_RUNNING" ? "not ready" : words(task.state)} />
            </a>
          </li>
        ))}
      </ul>
      <p class="muted">
        {!service.failing && toneOf(state) === "busy" && service.message && <Prose text={`Now: ${service.message}. `} />}
        {updating && `The update replaces tasks ${policyText(policy)}. If they fail, it ${onFailure[policy?.on_failure ?? "rollback"]}.`}
      </p>
    </section>
  );
}
