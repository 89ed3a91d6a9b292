import { get } from "../api/http";
import { useLive } from "../api/live";
import type { Project, Status as Projects, Service, ServiceEvent, Version } from "../api/services";
import type { List, Volume } from "../api/types";
import { Age, type Column, Empty, Grid, Loaded, Notice, Page, Section, Status, Table, Timeline } from "../components";
import { none, plural } from "../lib/format";
import { useResult } from "../lib/result";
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
  const versions = useCurrentVersions(project);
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
    { title: "Release", wide: true, cell: (service) => <Author service={service} version={versions?.get(service.name)} /> },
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

/** The services whose authors the page asks for, one after another. */
const maxAuthors = 50;

/** useCurrentVersions returns the current version of each service by its name. */
function useCurrentVersions({ team, name: project, revision, services }: Project) {
  const asked = (services ?? []).slice(0, maxAuthors);
  return useResult(JSON.stringify([revision, asked.map((service) => service.version)]), async () => {
    const current = new Map<string, Version | undefined>();
    for (const { name: service } of asked) {
      // A service may be removed meanwhile. Its row then has no author.
      const answer = await get<{ versions: Version[] }>("services/versions", { team, project, service }).catch(() => undefined);
      current.set(
        service,
        answer?.versions.find((version) => version.current),
      );
    }
    return current;
  }).data;
}

function Author({ service, version }: { service: Service; version?: Version }) {
  const known = version?.number === service.version ? version : undefined;
  return (
    <>
      {service.release ?? none}
      {known && ` by ${known.user}`}
      <span class="row-note">
        {known?.rolled_back && `${known.rolled_back_by} rolled back `}
        {known ? <Age at={known.rolled_back ?? known.created} ago /> : none}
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
  const events = useResult(String(project.revision), load).data?.events;
  if (!events?.length) return null;
  const items = events.map((e) => ({ key: e.id, at: e.time, title: `${e.service ? `${e.service}: ` : ""}${e.message} by ${e.user}` }));
  return (
    <Section title="Changes">
      <Timeline items={items} />
    </Section>
  );
}
