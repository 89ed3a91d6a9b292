import type { Replica } from "../api/services";
import { Age, type Column, LocalTable, RowNote, Section, Status, Table, UsageBar } from "../components";
import { bytes, cpus } from "../lib/format";
import { to } from "../lib/router";
import { hasEnded } from "../tasks/state";
import type { Subject } from "./subject";
import { useLiveTasks } from "./Usage";

/** A longer list gets a filter and pages. */
const fewReplicas = 12;

/** Replicas lists the live tasks of a service, and the last ended one of each replica that has none. */
export function Replicas({ subject: { scope, project, service, readable } }: { subject: Subject }) {
  const framework = project.framework_id ?? "";
  const measured = new Map(useLiveTasks(scope)?.items.map((task) => [task.id, task]));
  const all = service.tasks ?? [];
  const occupied = new Set(all.filter((task) => !hasEnded(task.state)).map((task) => task.slot));
  const rows = all.filter((task) => !hasEnded(task.state) || !occupied.has(task.slot));
  if (!rows.length) return null;

  const name = (task: Replica) => `${service.name}.${task.slot}`;
  const bar = (field: "cpus" | "mem_bytes") => (replica: Replica) => {
    const task = measured.get(replica.id);
    return <UsageBar used={task?.used?.[field]} allocated={task?.allocated[field]} format={field === "cpus" ? cpus : bytes} />;
  };
  const columns: Column<Replica>[] = [
    {
      title: "Replica",
      cell: (task) => (
        <>
          {name(task)}
          <RowNote text={!task.ready && task.message} />
        </>
      ),
    },
    { title: "State", cell: (task) => <ReplicaStatus task={task} stalled={!!measured.get(task.id)?.stall} /> },
    { title: "Release", kind: "number", wide: true, cell: (task) => task.release ?? "unknown" },
    { title: "Agent", wide: true, cell: (task) => task.agent_id && <a href={to.agent(task.agent_id)}>{task.host}</a> },
    { title: "CPUs used / allocated", kind: "usage", wide: true, cell: bar("cpus") },
    { title: "Memory used / allocated", kind: "usage", wide: true, cell: bar("mem_bytes") },
    {
      title: "Restarts",
      kind: "number",
      wide: true,
      cell: (task) =>
        task.restarts && readable ? (
          <a href={to.service(project.team, project.name, service.name, "logs")} title="The last failures, with their output">
            {task.restarts}
          </a>
        ) : (
          (task.restarts ?? 0)
        ),
    },
    { title: "Age", kind: "number", cell: (task) => <Age at={task.started} /> },
    {
      title: "Output",
      cell: (task) =>
        readable && (
          <a class="log-link" href={to.task(framework, task.id, "logs")}>
            Log
          </a>
        ),
    },
  ];
  const table = {
    label: "replicas",
    rows,
    columns,
    rowKey: (task: Replica) => task.id,
    rowHref: (task: Replica) => to.task(framework, task.id),
  };
  return (
    <Section title="Replicas">
      {rows.length > fewReplicas ? (
        <LocalTable {...table} text={(task) => `${name(task)} ${task.host} ${task.state}`} empty={null} />
      ) : (
        <Table {...table} />
      )}
    </Section>
  );
}

function ReplicaStatus({ task, stalled }: { task: Replica; stalled: boolean }) {
  if (task.health_unknown) return <Status state="unknown" label="health unknown" />;
  if (task.moving) return <Status state="updating" label="moving" />;
  if (task.ready) return stalled ? <Status state="stalled" tone="warn" /> : <Status state="ready" />;
  return task.state === "TASK_RUNNING" ? <Status state="starting" label="not ready" /> : <Status state={task.state} />;
}
