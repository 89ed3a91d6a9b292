import { useLive } from "../api/live";
import type { Queue as Jobs, OneOff, Queues } from "../api/services";
import type { List, Task } from "../api/types";
import { Empty, Loaded, LocalTable, Notice, Page, Prose, Section } from "../components";
import { plural } from "../lib/format";
import { href, type SectionProps } from "../lib/router";
import { chooseTeam, useTeam, useTeams } from "../lib/team";
import { ServicePage } from "../services/ServicePage";
import { ProjectJobs } from "../services/Services";
import { ArrayPage } from "./ArrayPage";
import { History } from "./History";
import { jobColumns, jobLink } from "./rows";
import "./queue.css";

/** Queue lists all jobs. Below it are the pages TEAM (the ended jobs), TEAM/ID (an array), and TEAM/PROJECT/JOB (a project's job). */
export function Queue({ path: [team, name, service, tab = ""] }: SectionProps) {
  const [chosen, all] = [useTeam(), useTeams()];
  const params = { team: team ?? chosen, state: "waiting", sort: "started", limit: 200 };
  const waiting = useLive<List<Task>>(service ? undefined : "views/tasks", params).data?.items ?? [];
  if (team && name && service) {
    const scope = { team, project: name, service };
    return <ServicePage key={JSON.stringify(scope)} scope={scope} tab={tab} />;
  }
  if (team && name) return <ArrayPage key={`${team} ${name}`} team={team} id={name} waiting={waiting} />;
  if (team) {
    return (
      <Page title={`Ended jobs of ${team}`} crumbs={[["Queue", href(["queue"])]]}>
        {all?.includes(team) && <History team={team} />}
        {all?.includes(team) === false && <Empty title="No such team">It may be gone, or you may lack the permission to see it.</Empty>}
      </Page>
    );
  }
  const only = chosen || (all?.length === 1 && all[0]);
  return (
    <Page
      title="Queue"
      summary={<Prose text="The jobs of `mezzo run`, in the order in which they get capacity, and those of Compose files." />}
    >
      {all?.length === 0 && <Empty title="You belong to no team">Ask an admin of the cluster.</Empty>}
      {only ? <TeamQueue team={only} waiting={waiting} /> : !!all?.length && <AllQueues teams={all} waiting={waiting} />}
      <Section title="Jobs of Compose files">
        <ProjectJobs />
      </Section>
    </Page>
  );
}

const EndedLink = ({ team }: { team: string }) => <a href={href(["queue", team])}>Ended jobs of {team}</a>;

function TeamQueue({ team, waiting }: { team: string; waiting: Task[] }) {
  const live = useLive<Jobs>("services/one-offs/queue", { team });
  return (
    <Section title={`Team ${team}`} aside={<EndedLink team={team} />}>
      <Loaded live={live} what="queue">
        {({ jobs, omitted }) => (
          <>
            {!!omitted && <Notice tone="idle">The list lacks the last {plural(omitted, "job")}.</Notice>}
            <JobTable team={team} jobs={jobs} waiting={waiting} />
          </>
        )}
      </Loaded>
    </Section>
  );
}

/** AllQueues gives a section to each team that has jobs, and a link to each of the others. */
function AllQueues({ teams, waiting }: { teams: string[]; waiting: Task[] }) {
  const live = useLive<Queues>("services/one-offs/queues", { team: "*" });
  return (
    <Loaded live={live} what="queue">
      {({ queues, unknown_teams: unknown = [] }) => {
        const idle = teams.filter((team) => !unknown.includes(team) && !queues?.some((queue) => queue.team === team));
        return (
          <>
            {unknown.length > 0 && <Notice title="This list is incomplete">These teams don't answer: {unknown.join(", ")}.</Notice>}
            {queues?.map(({ team, jobs, omitted }) => (
              <Section key={team} title={`Team ${team}`} aside={<EndedLink team={team} />}>
                {!!omitted && (
                  <Notice tone="idle">
                    The list lacks the last {plural(omitted, "job")}.{" "}
                    <button type="button" onClick={() => chooseTeam(team)}>
                      Show only {team}
                    </button>
                  </Notice>
                )}
                <JobTable team={team} jobs={jobs} waiting={waiting} prefix={`${team}.`} />
              </Section>
            ))}
            {idle.length > 0 && (
              <Section title="Teams in which no job waits or runs">
                <p class="idle-teams">
                  {idle.map((team) => (
                    <EndedLink key={team} team={team} />
                  ))}
                </p>
              </Section>
            )}
          </>
        );
      }}
    </Loaded>
  );
}

function JobTable({ team, jobs, waiting, prefix }: { team: string; jobs: OneOff[] | null; waiting: Task[]; prefix?: string }) {
  return (
    <LocalTable
      label={`jobs of ${team}`}
      prefix={prefix}
      rows={jobs ?? []}
      columns={jobColumns(team, waiting)}
      text={(job) => `${job.id} ${job.state} ${job.user} ${job.host ?? ""}`}
      rowKey={(job) => job.id}
      rowHref={(job) => jobLink(team, job)}
      empty={
        <Empty title="No job waits or runs" command="mezzo run -d --array 10 busybox:1.36 sleep 60">
          Submit some from a shell:
        </Empty>
      }
    />
  );
}
