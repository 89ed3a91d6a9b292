import { ServiceActions } from "../actions/ServiceActions";
import { useLive } from "../api/live";
import type { Status as Projects, Version } from "../api/services";
import type { List, Task } from "../api/types";
import { Age, Empty, Loaded, Page, Tabs } from "../components";
import { href, to } from "../lib/router";
import { TaskTable } from "../tasks/TaskTable";
import { ServiceLogs } from "./ServiceLogs";
import { readyText, ServiceStatus } from "./ServiceStatus";
import { Summary } from "./Summary";
import { fullName, isJob, type Scope, type Subject } from "./subject";
import { Versions } from "./Versions";

/** ServicePage shows a service or a job. */
export function ServicePage({ scope, tab }: { scope: Scope; tab: string }) {
  const live = useLive<Projects>("services", scope);
  const versions = useLive<{ versions: Version[] }>("services/versions", scope).data?.versions ?? [];
  // All tasks of a service have one owner, so its newest one stands for the others.
  const framework = live.data?.projects?.[0]?.framework_id;
  const newest = useLive<List<Task>>(live.data && "views/tasks", {
    framework,
    project: scope.project,
    service: scope.service,
    limit: 1,
  }).data;
  const readable = newest?.items.every((task) => !task.agent || task.may_read_files);
  return (
    <Loaded live={live} what="service" page>
      {({ projects }) => {
        const project = projects?.[0];
        const service = project?.services?.[0];
        if (project && service)
          return <Parts subject={{ scope, project, service, versions, readable, spec: versions.find((v) => v.current)?.spec }} tab={tab} />;
        return (
          <Page title={`${scope.project}/${scope.service}`} crumbs={[["Services", href(["services"])]]}>
            <Empty title="There is no such service or job" command="mezzo up">
              It may have been removed. To start it again, run this in the directory of its Compose file:
            </Empty>
          </Page>
        );
      }}
    </Loaded>
  );
}

const tabs = [
  { id: "", label: "Overview" },
  { id: "logs", label: "Logs" },
  { id: "versions", label: "Releases" },
  { id: "tasks", label: "Tasks" },
];

function Parts({ subject, tab }: { subject: Subject; tab: string }) {
  const { scope, project, service } = subject;
  const job = isJob(service);
  const link = (part: string) => (job ? to.job : to.service)(project.team, scope.project, scope.service, part);
  const current = tabs.some((t) => t.id === tab) ? tab : "";
  return (
    <Page
      title={fullName(subject)}
      crumbs={[job ? ["Queue", href(["queue"])] : ["Services", href(["services"])], [project.name, to.project(project.team, project.name)]]}
      status={<ServiceStatus service={service} />}
      summary={
        <>
          {!job && `${readyText(service)} ready · `}
          {service.next_run && (
            <>
              Next run <Age at={service.next_run} /> ·{" "}
            </>
          )}
          Release {service.release ?? "unknown"}
        </>
      }
      actions={<ServiceActions subject={subject} />}
    >
      <Tabs current={current} tabs={tabs.filter((t) => t.id !== "logs" || subject.readable).map((t) => ({ ...t, href: link(t.id) }))} />
      {current === "" && <Summary subject={subject} />}
      {current === "logs" && <ServiceLogs subject={subject} />}
      {current === "versions" && <Versions subject={subject} />}
      {current === "tasks" && (
        <TaskTable params={{ framework: project.framework_id, project: scope.project, service: scope.service }} state="all" />
      )}
    </Page>
  );
}
