import { type Live, useLive } from "../api/live";
import type { Follower, KillPlan } from "../api/services";
import { Loading, Notice } from "../components";
import { count, plural } from "../lib/format";

/** useKillPlan follows the leader's plan for the kill of a job, an array, a gang or one of their tasks. */
export const useKillPlan = (team: string | undefined, id: string) => useLive<KillPlan>("services/one-offs/kill/plan", { team, id });

/** killObstacle says why the user can't confirm a kill yet, or any more. It is undefined if they can. */
export function killObstacle({ data, error }: Live<KillPlan>): string | undefined {
  if (data?.job.ended) return `${data.job.id} has ended already.`;
  return data || error ? undefined : "Waiting for the leader's plan.";
}

/** KillEffects shows a plan. Without ends, it leaves out what ends, and shows only what that means for other jobs. */
export function KillEffects({ live: { data: plan, error }, ends = true }: { live: Live<KillPlan>; ends?: boolean }) {
  if (!plan && !error) return <Loading what="plan" />;
  if (!plan) return <Notice title="Without a plan, it is unknown what else ends">{error?.message}</Notice>;
  if (plan.job.ended) return null;
  return (
    <>
      {ends && <Ends plan={plan} />}
      <Followers
        label="Dropped jobs"
        lead="These jobs need its success, so they are dropped and never start:"
        shown={plan.dropped}
        more={plan.more_dropped}
      />
      <Followers
        label="Released jobs"
        lead="These jobs accept any end, so they stop waiting for it:"
        shown={plan.released}
        more={plan.more_released}
      />
    </>
  );
}

function Ends({ plan: { job, running, waiting } }: { plan: KillPlan }) {
  const signals = "SIGTERM, and SIGKILL after the grace period. Logs and files are kept.";
  if (!job.array) {
    return (
      <p>{running ? `Its task on ${job.host} gets ${signals} It does not start again.` : "The job has no task now, and never starts."}</p>
    );
  }
  const [whole, part] = job.gang ? ["gang", "rank"] : ["array", "element"];
  return (
    <>
      <p>
        <b>
          The whole {whole} {job.id} ends.
        </b>
      </p>
      <ul class="consequences">
        {running > 0 && (
          <li>
            <b>{plural(running, `running ${part}`)}</b> {running === 1 ? "is" : "are"} killed, with {signals}
          </li>
        )}
        {waiting > 0 && (
          <li>
            <b>{plural(waiting, `waiting ${part}`)}</b> never {waiting === 1 ? "starts" : "start"}.
          </li>
        )}
      </ul>
    </>
  );
}

function Followers({ label, lead, shown = [], more }: { label: string; lead: string; shown?: Follower[]; more?: number }) {
  if (shown.length === 0) return null;
  return (
    <div>
      <p>{lead}</p>
      <ul class="consequences" aria-label={label}>
        {shown.map(({ id, user, after, elements }) => (
          <li key={id}>
            <b>{id}</b>{" "}
            <span class="muted">
              {[elements && plural(elements, "task"), user && `of ${user}`, `after ${after}`].filter(Boolean).join(", ")}
            </span>
          </li>
        ))}
        {!!more && <li>and {count(more)} more</li>}
      </ul>
    </div>
  );
}
