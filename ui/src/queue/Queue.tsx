import { useLive } from "../api/live";
import type { Queue as Jobs, OneOff } from "../api/services";
import type { List, Task } from "../api/types";
import { Age, type Column, Empty, Loaded, LocalTable, Notice, Page, Prose, Section, Status } from "../components";
import { capital, count, none, plural } from "../lib/format";
import { href, type SectionProps, to } from "../lib/router";
import { useTeam, useTeams } from "../lib/team";
import { History, Summary } from "./History";
import "./queue.css";

/** Each team's queue takes one of the 16 requests of a watch. */
const maxTeams = 8;

/** Queue lists the jobs of `mezzo run` that wait or run, or the elements of one array, or the ranks of one gang. */
export function Queue({ path: [team, array] }: SectionProps) {
  const [chosen, all] = [useTeam(), useTeams()];
  const params = { team: team ?? chosen, state: "waiting", sort: "started", limit: 200 };
  const waiting = useLive<List<Task>>("views/tasks", params).data?.items ?? [];
  if (team && array) {
    return (
      <Page title={array} crumbs={[["Queue", href(["queue"])]]}>
        <TeamQueue team={team} array={array} waiting={waiting} />
      </Page>
    );
  }
  if (team) {
    return (
      <Page title={`Ended jobs of ${team}`} crumbs={[["Queue", href(["queue"])]]}>
        <History team={team} />
      </Page>
    );
  }
  const teams = chosen ? [chosen] : (all ?? []);
  return (
    <Page title="Queue" summary={<Prose text="The jobs of `mezzo run` that wait or run, in the order in which they get capacity." />}>
      {teams.length > maxTeams && (
        <Notice title={`These are ${maxTeams} of ${plural(teams.length, "team")}`}>Choose another one at the top of the page.</Notice>
      )}
      {all?.length === 0 && <Empty title="You belong to no team">Ask an admin of the cluster.</Empty>}
      {teams.slice(0, maxTeams).map((name) => (
        <Section key={name} title={`Team ${name}`}>
          <TeamQueue team={name} waiting={waiting} brief={teams.length > 1} />
          <p>
            <a href={href(["queue", name])}>Ended jobs of {name}</a>
          </p>
        </Section>
      ))}
    </Page>
  );
}

function TeamQueue({ team, array, waiting, brief }: { team: string; array?: string; waiting: Task[]; brief?: boolean }) {
  const live = useLive<Jobs>("services/one-offs/queue", { team, array });
  const link = (job: OneOff) => {
    if (job.array) return href(["queue", team, job.id]);
    const id = job.retried ? `${job.id}~${job.retried + 1}` : job.id;
    const hasTask = job.agent_id || !job.ended;
    return hasTask && job.framework_id ? to.task(job.framework_id, id, "", { agent: !!job.ended && job.agent_id }) : undefined;
  };
  // The queue only knows that a job lacks room. The list of tasks knows the cause, such as a quota.
  const reason = (job: OneOff) => {
    if (!job.waits_for) return "";
    const isOwn = ({ id }: Task) => id === job.id || id.startsWith(job.id + (job.array ? "." : "~"));
    const cause = job.waits_for === "capacity" && waiting.find((task) => task.team === team && isOwn(task))?.message;
    return `Waits for ${job.waits_for}${cause ? `: ${cause}` : ""}`;
  };
  const exit = ({ exit_code }: OneOff) => (exit_code === undefined ? "" : `exit code ${exit_code}`);
  const details = (job: OneOff) => <Prose text={withAdvice(reason(job) || (job.message ?? exit(job)), job)} />;
  const columns: Column<OneOff>[] = [
    {
      title: "Job",
      cell: (job) => (
        <>
          {job.id}
          <span class="row-note">{progress(job)}</span>
          <span class="queue-reason">{details(job)}</span>
        </>
      ),
    },
    { title: "State", cell: (job) => <JobStatus job={job} /> },
    { title: "Place", kind: "number", cell: (job) => job.place ?? <span class="muted">{none}</span> },
    { title: "Priority", kind: "number", wide: true, cell: (job) => job.priority ?? 0 },
    { title: "User", wide: true, cell: (job) => job.user },
    { title: "Age", kind: "number", wide: true, cell: (job) => <Age at={job.submitted} /> },
    { title: "Details", kind: "text", wide: true, cell: details },
  ];
  const empty = brief ? (
    <p class="muted">No job waits or runs.</p>
  ) : (
    <Empty title="No job waits or runs" command="mezzo run -d --array 10 busybox:1.36 sleep 60">
      Submit some from a shell:
    </Empty>
  );
  return (
    <Loaded live={live} what={array ? "job" : "queue"}>
      {({ jobs, omitted, whole = array ? jobs?.[0] : undefined }) => (
        <>
          {whole?.ended && <Summary job={whole} />}
          {!!omitted && <Notice tone="idle">The list lacks the last {plural(omitted, "job")}.</Notice>}
          <LocalTable
            label={`jobs of ${array ?? team}`}
            prefix={brief ? `${team}.` : ""}
            rows={jobs ?? []}
            columns={columns}
            text={(job) => `${job.id} ${job.state} ${job.user} ${job.host ?? ""}`}
            rowKey={(job) => job.id}
            rowHref={link}
            empty={empty}
          />
        </>
      )}
    </Loaded>
  );
}

/** withAdvice adds what borrowing has cost a job, and the command that would change that. */
function withAdvice(details: string, { array, hint, preemptions, starved, to_ordinary }: OneOff): string {
  const parts = [
    details,
    preemptions && `preempted ${preemptions === 1 ? "once" : plural(preemptions, "time")}`,
    starved && `${array ? `${count(starved)} ` : ""}starved: other tasks use the borrowed CPUs`,
    hint && !details.includes(hint) && hint,
    to_ordinary && !hint?.includes(to_ordinary) && `to make it ordinary: ${to_ordinary}`,
  ];
  return capital(parts.filter(Boolean).join("; "));
}

/** JobStatus does not show a job as good if it is starved, if an element has failed, or if the agent of one is silent. */
function JobStatus({ job }: { job: OneOff }) {
  const troubled = job.state === "running" && (job.starved || job.array?.failed?.length || job.wait_reason === "agent_silent");
  return <Status state={job.state} tone={troubled ? "warn" : undefined} />;
}

function progress({ array, gang, retried, host, preemptible }: OneOff): string {
  const attempt = retried && `attempt ${retried + 1}`;
  if (!array) return [preemptible && "preemptible", host && `on ${host}`, attempt].filter(Boolean).join(", ");
  if (gang) return [`gang of ${count(array.count)}`, attempt].filter(Boolean).join(", ");
  const counts = `${count(array.succeeded)} succeeded, ${count(array.failed?.length ?? 0)} failed, ${count(array.launched)} running`;
  return `${preemptible ? "preemptible " : ""}array of ${count(array.count)}: ${counts}`;
}
