import { useAnswer } from "../api/answer";
import { get } from "../api/http";
import { useLive } from "../api/live";
import type { Project, Status as Projects, Service, ServiceEvent } from "../api/services";
import type { List, Volume } from "../api/types";
import { Age, type Column, Empty, Grid, Loaded, Notice, Page, Section, Status, Table, Timeline } from "../components";
import { none, plural } from "../lib/format";
import { href, to } from "../lib/router";
import { briefColumns } from "../volumes/Volumes";
import { Addresses } from "./Addresses";
import { FailedRelease, Releases } from "./Releases";
import { maxOutageNotices, OutageNotice, readyText, ServiceName, ServiceStatus, toneOfService, urgency } from "./ServiceStatus";
import { SiteNotices } from "./Sites";
import { isJob } from "./subject";
import { keyOf, Stalls, Usage, useUsageColumns } from "./Usage";

type Scope = { team: string; project: string };

const crumbs: [string, string][] = [["Services", href(["services"])]];

/** ProjectPage shows one application: what a Compose file has started. */
export function ProjectPage({ scope }: { scope: Scope }) {
  const live = useLive<Projects>("services", scope);
  return (
    <Loaded live={live} what="project" page>
      {({ projects }) =>
        projects?.[0]?.services?.length ? (
          <Parts scope={scope} project={projects[0]} />
        ) : (
          <Page title={scope.project} crumbs={crumbs}>
            <Empty title="This project is not up" command="mezzo up">
              To start it, run this in the directory of its Compose file:
            </Empty>
            <Volumes scope={scope} />
          </Page>
        )
      }
    </Loaded>
  );
}

function Parts({ scope, project }: { scope: Scope; project: Project }) {
  const services = (project.services ?? []).toSorted((a, b) => urgency(a) - urgency(b) || Number(isJob(a)) - Number(isJob(b)));
  const jobs = services.filter(isJob).length;
  const counts = [services.length > jobs && plural(services.length - jobs, "service"), jobs && plural(jobs, "job")];
  const columns: Column<Service>[] = [
    { title: "Name", cell: (service) => <ServiceName service={service} note={service.message ?? service.image} /> },
    { title: "State", cell: (service) => <ServiceStatus service={service} /> },
    {
      title: "Ready",
      kind: "number",
      wide: true,
      cell: (service) => (isJob(service) ? <span class="muted">job</span> : readyText(service)),
    },
    { title: "Address", cell: (service) => <Addresses service={service} /> },
    { title: "Release", wide: true, cell: (service) => <Author service={service} /> },
    ...useUsageColumns(scope, (service: Service) => keyOf(project.team, project.name, service.name)),
  ];
  return (
    <Page
      title={project.name}
      crumbs={crumbs}
      status={<ProjectStatus project={project} services={services} />}
      summary={`${counts.filter(Boolean).join(" and ")} of team ${project.team}`}
    >
      {project.blocked && (
        <Notice tone="bad" title="No task can be launched">
          {project.blocked}
        </Notice>
      )}
      {services.slice(0, maxOutageNotices).map((service) => (
        <OutageNotice key={service.name} team={project.team} name={service.name} service={service} />
      ))}
      <SiteNotices sites={services.flatMap((service) => service.sites ?? [])} />
      <FailedRelease project={project} />
      <Stalls scope={scope} />
      <Table
        label="services and jobs"
        rows={services}
        columns={columns}
        rowKey={(service) => service.name}
        rowHref={(service) => (isJob(service) ? to.job : to.service)(project.team, project.name, service.name)}
      />
      <Usage scope={scope} />
      <Releases project={project} />
      <Grid>
        <Volumes scope={scope} />
        <Changes scope={scope} project={project} />
      </Grid>
    </Page>
  );
}

/** ProjectStatus shows the state of the service that most needs attention. services has those first. */
function ProjectStatus({ project, services }: { project: Project; services: Service[] }) {
  const worst = services.find(
    (service) => !["healthy", "scheduled", "completed", "running"].includes(service.state) || isTroubled(service),
  );
  if (project.blocked) return <Status state="blocked" tone="bad" />;
  if (worst) return <ServiceStatus service={worst} />;
  return services[0] ? <ServiceStatus service={services[0]} /> : null;
}

const isTroubled = (service: Service) => ["bad", "warn"].includes(toneOfService(service));

/** Author says who deployed the release that a service runs, and when it was deployed or rolled back to. */
function Author({ service }: { service: Service }) {
  return (
    <>
      {service.release ?? none}
      {service.released_by && ` by ${service.released_by}`}
      <span class="row-note">
        {service.rolled_back && `${service.rolled_back_by} rolled back `}
        <Age at={service.rolled_back ?? service.released} ago />
      </span>
    </>
  );
}

function Volumes({ scope }: { scope: Scope }) {
  const list = useLive<List<Volume>>("views/volumes", { ...scope, sort: "name", limit: 200 }).data;
  const rows = list?.items ?? [];
  const incomplete = list?.incomplete ?? (list?.next && "The section Volumes has all of them.");
  if (!rows.length && !incomplete) return null;
  return (
    <Section title="Volumes">
      {incomplete && <Notice title="This list is incomplete">{incomplete}</Notice>}
      <Table label="volumes" rows={rows} columns={briefColumns} rowKey={(v) => v.id} rowHref={(v) => to.volume(v.id)} />
    </Section>
  );
}

function Changes({ scope, project }: { scope: Scope; project: Project }) {
  const load = () => get<{ events: ServiceEvent[] }>("services/events", { ...scope, kind: "change", last: 5 });
  const events = useAnswer(String(project.revision), load).data?.events;
  if (!events?.length) return null;
  const items = events.map((e) => ({ key: e.id, at: e.time, title: `${e.service ? `${e.service}: ` : ""}${e.message} by ${e.user}` }));
  return (
    <Section title="Changes">
      <Timeline items={items} />
    </Section>
  );
}
