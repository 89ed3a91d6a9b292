import type { Task } from "../api/types";
import { Age, type Column, Empty, LiveTable, RowNote, usageColumns } from "../components";
import type { Params } from "../lib/address";
import { bytes, duration, none, percent, plural } from "../lib/format";
import { to, useParam } from "../lib/router";
import { hasEnded, lifetime, muchThrottling, titleOf } from "./state";
import { TaskStatus } from "./TaskStatus";
import "./tasks.css";

const states: [string, string][] = [
  ["active", "Active"],
  ["waiting", "Waiting"],
  ["bad", "Failed"],
  ["memory_killed", "Out of memory"],
  ["ended", "Ended"],
  ["all", "All"],
];

export const taskKey = (task: Task) => JSON.stringify([task.framework, task.id, task.started]);

/** The agent helps the master to find the record of a task that has ended. */
export function taskLink(task: Task, tab?: string): string {
  if (task.elements && task.team) return to.array(task.team, task.id);
  return to.task(task.framework, task.id, tab, { agent: hasEnded(task.state) && task.agent });
}

/** isWell is true if a task's last message, such as "Resized", reports no trouble. */
function isWell({ state, reason, healthy, health_unknown, health_starting }: Task): boolean {
  const doubts = [reason === "container_update_failed", healthy === false, health_unknown, health_starting];
  return state === "finished" || (state === "running" && !doubts.some(Boolean));
}

function Name({ task }: { task: Task }) {
  const throttled = task.state === "running" && (task.used?.throttled ?? 0) >= muchThrottling;
  const why = throttled ? `throttled in ${percent(task.used?.throttled)} of periods` : !isWell(task) && task.message;
  return (
    <>
      <span class="task-name">{titleOf(task)}</span>
      {task.elements && <span class="muted"> ({plural(task.elements, "element")})</span>}
      {task.id !== titleOf(task) && <span class="row-note whole">{task.id}</span> /* tasks often share a name */}
      <RowNote text={task.stall?.message || why} />
    </>
  );
}

const name: Column<Task> = { title: "Name", sort: "name", cell: (task) => <Name task={task} /> };
const state: Column<Task> = {
  title: "State",
  sort: "state",
  cell: (task) => (
    <>
      <TaskStatus task={task} /> {task.borrower && <span class="muted">borrower</span>}
    </>
  ),
};
const agent: Column<Task> = {
  title: "Agent",
  sort: "host",
  wide: true,
  cell: (task) => task.agent && <a href={to.agent(task.agent)}>{task.host || task.agent}</a>,
};
function ownerOf({ submitter, team, principal, framework_name }: Task): string {
  return submitter && submitter !== team ? `${submitter} (${team})` : team || principal || framework_name;
}
const owner: Column<Task> = { title: "Owner", wide: true, cell: ownerOf };
const age: Column<Task> = { title: "Age", sort: "-started", kind: "number", wide: true, cell: (task) => <Age at={task.started} /> };
const ended: Column<Task> = { title: "Ended", sort: "-ended", kind: "number", wide: true, cell: (task) => <Age at={task.ended} ago /> };
const took: Column<Task> = { title: "Took", kind: "number", wide: true, cell: (task) => duration(lifetime(task)) };
const peak: Column<Task> = {
  title: "Peak memory / limit",
  kind: "number",
  wide: true,
  cell: (task) => (
    <>
      {bytes(task.used?.peak_mem_bytes)} <span class="muted">/ {bytes(task.mem_limit_bytes)}</span>
    </>
  ),
};
const log: Column<Task> = {
  title: "Output",
  cell: (task) =>
    task.may_read_files && (
      <a class="log-link" href={taskLink(task, "logs")}>
        Log
      </a>
    ),
};

/** briefColumns suit a short list of tasks of one kind. */
export const briefColumns = [name, state, agent, age, ended, log];

interface Props {
  /** Filters of views/tasks that the user can't change, such as { agent: ID }. */
  params?: Params;
  /** The initial order, and the initial state filter. */
  sort?: string;
  state?: string;
}

/** TaskTable lists tasks. Each row says why its task ended or waits, and links to its log. */
export function TaskTable({ params = {}, sort = "-phase", state: initial = "active" }: Props) {
  const [selected] = useParam("state", initial);
  const [archive, setArchive] = useParam("archive");
  const past = ["bad", "memory_killed", "ended"].includes(selected);
  const usage = usageColumns.map(
    (column): Column<Task> => ({
      ...column,
      cell: (task) => (task.agent && !hasEnded(task.state) ? column.cell(task) : <span class="muted">{none}</span>),
      wide: column.sort !== sort, // phones show only the usage that the list is about
    }),
  );
  const columns = [
    name,
    state,
    ...(params.agent ? [] : [agent]),
    ...(params.framework ? [] : [owner]),
    ...(past ? [peak, took, ended] : [...usage, age]),
    log,
  ];
  const older = past && (
    <label class="check" title="The master remembers the latest ended tasks. Agents keep their records for days.">
      <input type="checkbox" checked={!!archive} onChange={() => setArchive(archive ? "" : "true")} /> Ask the agents for older ones
    </label>
  );
  return (
    <LiveTable<Task>
      label="tasks"
      path="views/tasks"
      params={{ ...params, archive: past && !!archive }}
      sort={past ? "-ended" : sort}
      state={initial}
      states={states}
      tools={older}
      columns={columns}
      rowKey={taskKey}
      rowHref={(task) => taskLink(task)}
      empty={
        Object.keys(params).length ? (
          <Empty title="There are no tasks" />
        ) : (
          <Empty title="There are no tasks" command="mezzo run -- echo hello">
            Start one from a shell:
          </Empty>
        )
      }
    />
  );
}
