import { useLive } from "../api/live";
import type { Project, Status as Projects, Run, Service } from "../api/services";
import { Age, type Column, Empty, Loaded, LocalTable, Notice, Page, Status } from "../components";
import { type SectionProps, to } from "../lib/router";
import { useTeam } from "../lib/team";
import { ProjectPage } from "./ProjectPage";
import { ServicePage } from "./ServicePage";
import { maxOutageNotices, OutageNotice, readyText, ServiceName, ServiceStatus, troubleOf, urgency } from "./ServiceStatus";
import { SiteLinks, SiteNotices } from "./Sites";
import { isJob } from "./subject";
import { keyOf, useUsageColumns } from "./Usage";
import "./services.css";

export function Services({ path: [team, project, service, tab = ""] }: SectionProps) {
  if (team && project && service) {
    const scope = { team, project, service };
    return <ServicePage key={JSON.stringify(scope)} scope={scope} tab={tab} />;
  }
  if (team && project) return <ProjectPage key={`${team} ${project}`} scope={{ team, project }} />;
  return (
    <Page title="Services">
      <ServiceList />
    </Page>
  );
}

interface Row {
  project: Project;
  service: Service;
}

const rowKey = ({ project, service }: Row) => keyOf(project.team, project.name, service.name);

function ServiceList() {
  const usage = useUsageColumns({}, rowKey);
  return (
    <Rows
      jobs={false}
      columns={[
        { title: "Ready", kind: "number", cell: ({ service }) => readyText(service) },
        {
          title: "Restarts",
          kind: "number",
          wide: true,
          cell: ({ project, service }) =>
            service.restarts ? (
              <a href={to.service(project.team, project.name, service.name, "logs")} title="The last failures, with their output">
                {service.restarts}
              </a>
            ) : (
              0
            ),
        },
        ...usage,
        {
          title: "Ports",
          wide: true,
          cell: ({ service }) => (
            <>
              <SiteLinks sites={service.sites} />
              <span class="mono">{service.ports?.join(", ")}</span>
            </>
          ),
        },
      ]}
    />
  );
}

/** ProjectJobs lists the jobs of Compose files, for the queue. */
export function ProjectJobs() {
  const runs = useLive<{ runs: Run[] }>("services/runs", { team: "*" }).data?.runs ?? [];
  const latest = new Map(runs.toReversed().map((run) => [keyOf(run.team ?? "", run.project ?? "", run.service ?? ""), run]));
  const lastRun = (row: Row) => {
    const run = latest.get(rowKey(row));
    if (!run) return <span class="muted">none yet</span>;
    return (
      <a href={to.job(row.project.team, row.project.name, row.service.name, "logs")} title="The output of this run">
        <Status state={run.outcome} />{" "}
        <span class="muted">
          <Age at={run.started ?? run.scheduled} ago />
        </span>
      </a>
    );
  };
  return (
    <Rows
      jobs
      columns={[
        { title: "Last run", cell: lastRun },
        { title: "Next run", wide: true, cell: ({ service }) => <Age at={service.next_run} /> },
        { title: "User", wide: true, cell: ({ service }) => service.user },
      ]}
    />
  );
}

/** Rows lists the services or the jobs of the chosen team, or of all that the user may see. Those in trouble come first. */
function Rows({ jobs, columns }: { jobs: boolean; columns: Column<Row>[] }) {
  const live = useLive<Projects>("services", { team: useTeam() || "*", tasks: "false" });
  const name = ({ project, service }: Row) => (
    <>
      <span class="muted">{project.name}/</span>
      <ServiceName service={service} note={service.message} />
    </>
  );
  const empty = jobs ? (
    <p class="muted">No Compose file has a job, which is a service that runs to completion, once or on a schedule.</p>
  ) : (
    <Empty title="There are no services" command="mezzo up">
      Run this in a directory with a Compose file:
    </Empty>
  );
  return (
    <Loaded live={live} what={jobs ? "jobs" : "services"}>
      {({ projects, unknown_teams }) => {
        const rows = (projects ?? []).flatMap((project) =>
          (project.services ?? []).filter((s) => isJob(s) === jobs).map((service) => ({ project, service })),
        );
        rows.sort((a, b) => urgency(a.service) - urgency(b.service));
        return (
          <>
            {rows.slice(0, maxOutageNotices).map((row) => (
              <OutageNotice
                key={rowKey(row)}
                team={row.project.team}
                name={`${row.project.name}/${row.service.name}`}
                service={row.service}
              />
            ))}
            <SiteNotices sites={rows.flatMap((row) => row.service.sites ?? [])} />
            {unknown_teams && (
              <Notice title="This list is incomplete">The schedulers of these teams don't answer: {unknown_teams.join(", ")}.</Notice>
            )}
            <LocalTable
              label={jobs ? "jobs of Compose files" : "services"}
              prefix={jobs ? "compose-" : ""}
              rows={rows}
              columns={[
                { title: "Name", cell: name },
                { title: "State", cell: ({ service }) => <ServiceStatus service={service} /> },
                ...columns,
                {
                  title: "Project",
                  wide: true,
                  cell: ({ project }) => (
                    <a class="log-link" href={to.project(project.team, project.name)}>
                      {project.name}
                    </a>
                  ),
                },
                { title: "Team", wide: true, cell: ({ project }) => project.team },
              ]}
              text={({ project, service }) =>
                [`${project.name}/${service.name}`, service.state, troubleOf(service), service.image, project.team].join(" ")
              }
              rowKey={rowKey}
              rowHref={({ project, service }) => (jobs ? to.job : to.service)(project.team, project.name, service.name)}
              empty={!unknown_teams && empty}
            />
          </>
        );
      }}
    </Loaded>
  );
}
