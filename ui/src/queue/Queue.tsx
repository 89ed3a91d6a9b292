import { useLive } from "../api/live";
import type { Queue as Jobs } from "../api/services";
import type { List, Task } from "../api/types";
import { Empty, Loaded, LocalTable, Notice, Page, Prose, Section } from "../components";
import { plural } from "../lib/format";
import { href, type SectionProps } from "../lib/router";
import { useTeam, useTeams } from "../lib/team";
import { ServicePage } from "../services/ServicePage";
import { ProjectJobs } from "../services/Services";
import { ArrayPage } from "./ArrayPage";
import { History } from "./History";
import { jobColumns, jobLink } from "./rows";
import "./queue.css";

/** Each team's queue takes one of the 16 requests of a watch. */
const maxTeams = 8;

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
        <History team={team} />
      </Page>
    );
  }
  const teams = chosen ? [chosen] : (all ?? []);
  return (
    <Page
      title="Queue"
      summary={<Prose text="The jobs of `mezzo run`, in the order in which they get capacity, and those of Compose files." />}
    >
      {teams.length > maxTeams && (
        <Notice title={`These are ${maxTeams} of ${plural(teams.length, "team")}`}>Choose another one at the top of the page.</Notice>
      )}
      {all?.length === 0 && <Empty title="You belong to no team">Ask an admin of the cluster.</Empty>}
      {teams.slice(0, maxTeams).map((one) => (
        <Section key={one} title={`Team ${one}`} aside={<a href={href(["queue", one])}>Ended jobs of {one}</a>}>
          <TeamQueue team={one} waiting={waiting} brief={teams.length > 1} />
        </Section>
      ))}
      <Section title="Jobs of Compose files">
        <ProjectJobs />
      </Section>
    </Page>
  );
}

function TeamQueue({ team, waiting, brief }: { team: string; waiting: Task[]; brief: boolean }) {
  const live = useLive<Jobs>("services/one-offs/queue", { team });
  const empty = brief ? (
    <p class="muted">No job waits or runs.</p>
  ) : (
    <Empty title="No job waits or runs" command="mezzo run -d --array 10 busybox:1.36 sleep 60">
      Submit some from a shell:
    </Empty>
  );
  return (
    <Loaded live={live} what="queue">
      {({ jobs, omitted }) => (
        <>
          {!!omitted && <Notice tone="idle">The list lacks the last {plural(omitted, "job")}.</Notice>}
          <LocalTable
            label={`jobs of ${team}`}
            prefix={brief ? `${team}.` : ""}
            rows={jobs ?? []}
            columns={jobColumns(team, waiting)}
            text={(job) => `${job.id} ${job.state} ${job.user} ${job.host ?? ""}`}
            rowKey={(job) => job.id}
            rowHref={(job) => jobLink(team, job)}
            empty={empty}
          />
        </>
      )}
    </Loaded>
  );
}
