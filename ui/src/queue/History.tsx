import { forTeam } from "../actions/commands";
import { useLive } from "../api/live";
import type { JobHistory, JobUsage, OneOff } from "../api/services";
import { Age, Choice, type Column, Loaded, LocalTable, Notice, Prose, Status, Table } from "../components";
import { dateTime, duration, megabytes, none, plural } from "../lib/format";
import { to, useParam } from "../lib/router";

const limit = 200;

/** The leader filters, so that many successes can't push a failure off the list. */
const choices = [
  ["all", "All"],
  ["failed", "Not succeeded"],
] as const;

/** History lists the jobs of a team that have ended, as `mezzo queue history` does. */
export function History({ team }: { team: string }) {
  const [shown, show] = useParam("state", "all");
  const failed = shown === "failed";
  const live = useLive<JobHistory>("services/one-offs/history", { team, limit, failed }, true);
  return (
    <Loaded live={live} what="jobs that have ended">
      {({ jobs, omitted, forgotten }) => (
        <>
          {!!omitted && (
            <Notice tone="idle">
              <Prose
                text={forTeam(`The list lacks ${plural(omitted, "older job")}; the search and \`mezzo queue history\` find them.`, team)}
              />
            </Notice>
          )}
          {forgotten && (
            <Notice tone="idle">The team has had too many jobs to keep all. Some that ended by {dateTime(forgotten)} are forgotten.</Notice>
          )}
          <LocalTable
            label={`ended jobs of ${team}`}
            rows={jobs ?? []}
            columns={columns}
            tools={<Choice label="State" options={choices} value={shown} onChange={show} />}
            text={(job) => `${job.id} ${job.name} ${job.state} ${job.user}`}
            rowKey={(job) => job.id}
            rowHref={(job) => to.array(team, job.id)}
            empty={<p class="muted">No job has {failed ? "failed" : "ended"} in the last 8 days.</p>}
          />
        </>
      )}
    </Loaded>
  );
}

/** Summary shows one job or array that has ended. */
export function Summary({ job }: { job: OneOff }) {
  return <Table label={`summary of ${job.id}`} rows={[job]} columns={columns} rowKey={({ id }) => id} />;
}

export const seconds = (s = 0) => (s < 10 ? `${Math.round(10 * s) / 10}s` : duration(s));

/** beside puts a measurement beside its reservation. It never shows a missing or partial one as complete. */
function beside(usage: JobUsage | undefined, used: string | undefined, reserved: string): string {
  if (!usage?.tasks) return none;
  const partial = (usage.measured ?? 0) < usage.tasks;
  return `${used === undefined ? "unknown" : `${partial ? "at least " : ""}${used}`} of ${reserved}`;
}

const cpuTime = ({ usage: u }: OneOff) =>
  beside(u, u?.cpu_seconds === undefined ? undefined : seconds(u.cpu_seconds), seconds(u?.reserved_cpu_seconds));

const peakMemory = ({ usage: u }: OneOff) =>
  beside(u, u?.peak_mem_mb ? megabytes(u.peak_mem_mb) : undefined, megabytes(u?.reserved_mem_mb));

const columns: Column<OneOff>[] = [
  { title: "Job", cell: (job) => <span class="job-id">{job.id}</span> },
  { title: "State", cell: (job) => <Status state={job.state} /> },
  { title: "Ended", kind: "number", cell: (job) => <Age at={job.ended} /> },
  { title: "User", wide: true, cell: (job) => job.user },
  { title: "Waited", kind: "number", wide: true, cell: ({ usage }) => (usage ? seconds(usage.wait_seconds) : none) },
  { title: "Ran", kind: "number", wide: true, cell: ({ usage }) => (usage?.tasks ? seconds(usage.run_seconds) : none) },
  { title: "CPU time of reserved", kind: "number", wide: true, cell: cpuTime },
  { title: "Peak memory of reserved", kind: "number", wide: true, cell: peakMemory },
  { title: "Details", kind: "text", wide: true, cell: (job) => <Prose text={job.message ?? ""} /> },
];
