import { useLive } from "../api/live";
import type { Replica, Run } from "../api/services";
import type { List, Task } from "../api/types";
import { Empty, Loading, Notice } from "../components";
import { count, unix } from "../lib/format";
import { useParam } from "../lib/router";
import { LogView } from "../logs/LogView";
import { hasEnded, hasFailed, isStarting } from "../tasks/state";
import { Failures } from "./Failures";
import { isJob, type Subject } from "./subject";

/** The tasks whose output one page follows at once. */
const maxSources = 12;

/** ServiceLogs merges the output of a service's replicas, or of the tasks of a job's run. New replicas join by themselves. */
export function ServiceLogs({ subject }: { subject: Subject }) {
  if (subject.readable === undefined) return null;
  if (!subject.readable) return <Empty title="You may not read these logs">Ask their owner, or an admin of the cluster.</Empty>;
  return isJob(subject.service) ? <RunLogs subject={subject} /> : <ReplicaLogs subject={subject} />;
}

function ReplicaLogs({ subject }: { subject: Subject }) {
  const [slot, setSlot] = useParam("replica");
  const former = useFormerTasks(subject);
  const tasks = former ?? subject.service.tasks ?? [];
  // A task that ended is of interest while its replica is not ready again.
  const ready = new Set(tasks.filter((task) => task.ready).map((task) => task.slot));
  const current = tasks.filter((task) => !hasEnded(task.state) || !ready.has(task.slot));
  const slots = [...new Set(tasks.map((task) => String(task.slot)))];
  const options = slots.map((value): Option => [value, `${subject.service.name}.${value}`]);
  if (former === null) return <Loading what="logs" />;
  return (
    <>
      {!!former?.length && <Notice tone="idle">No replica runs. This is the output of the last task of each.</Notice>}
      <Merged
        key={slot}
        subject={subject}
        tasks={current.filter((task) => !slot || String(task.slot) === slot)}
        picker={{ label: "Replica", value: slot, onChange: setSlot, options: [["", "All replicas"], ...options] }}
      />
      <Failures subject={subject} slot={slot} />
    </>
  );
}

/**
 * useFormerTasks returns the last task of each replica that a service has had, after the service was stopped or scaled to 0.
 * The result is null while that is loading, and undefined if the service lists its tasks itself.
 */
function useFormerTasks({ scope, project, service }: Subject): Replica[] | null | undefined {
  // A stopped service may still list an earlier failure, but not the tasks that were stopped.
  const wanted = (service.tasks ?? []).every((task) => service.desired === 0 && hasEnded(task.state));
  const query = { ...scope, framework: project.framework_id, state: "ended", sort: "-ended", archive: true, limit: 100 };
  const { data, error } = useLive<List<Task>>(wanted ? "views/tasks" : undefined, query);
  if (!wanted || (error && !data)) return undefined;
  if (!data) return null;
  const newest = new Map(data.items.toReversed().map((task) => [task.slot ?? 0, task]));
  return [...newest]
    .sort(([a], [b]) => a - b)
    .map(([slot, { id, agent, host, state, started }]) => ({ id, slot, agent_id: agent, host, state, started, ready: false, version: 0 }));
}

function RunLogs({ subject }: { subject: Subject }) {
  const [number, setNumber] = useParam("run");
  const runs = useLive<{ runs: Run[] }>("services/runs", subject.scope).data?.runs.filter((run) => run.tasks?.length);
  if (!runs) return null;
  const run = number ? runs.find((r) => String(r.number) === number) : runs[0];
  const options = runs.map((r): Option => [String(r.number), `Run ${r.number}`]);
  return (
    <>
      <Merged
        key={run?.number}
        subject={subject}
        tasks={run?.tasks ?? []}
        picker={{ label: "Run", value: number, onChange: setNumber, options: [["", "Latest run"], ...options] }}
      />
      <Failures subject={subject} slot="" />
    </>
  );
}

type Option = [value: string, label: string];

interface Picker {
  label: string;
  value: string;
  options: Option[];
  onChange: (value: string) => void;
}

function Merged({ subject: { project, service }, tasks, picker }: { subject: Subject; tasks: Replica[]; picker: Picker }) {
  const placed = tasks.filter((task) => task.agent_id);
  if (!placed.length && !picker.value)
    return <Empty title="There is no output">{service.message ?? "No task runs, and none is remembered that has ended."}</Empty>;
  const failedFirst = (a: Replica, b: Replica) => Number(hasFailed(b.state)) - Number(hasFailed(a.state));
  const lost = placed.filter((task) => task.state === "TASK_UNKNOWN" || task.state === "TASK_UNREACHABLE");
  const silent = new Set(lost.map((task) => task.agent_id));
  const missing = new Set(lost.map((task) => `${service.name}.${task.slot} on ${task.host}`));
  const sources = placed
    .toSorted(failedFirst)
    .slice(0, maxSources)
    .sort((a, b) => (unix(a.started) ?? 0) - (unix(b.started) ?? 0))
    .map((task) => ({
      agent: task.agent_id ?? "",
      framework: project.framework_id ?? "",
      task: task.id,
      starting: isStarting(task.state),
      explained: silent.has(task.agent_id),
      label: `${service.name}.${task.slot}`,
    }));
  return (
    <>
      {placed.length > maxSources && (
        <Notice tone="idle">
          This is the output of {maxSources} of {count(placed.length)} tasks. <code>mezzo logs</code> prints that of all.
        </Notice>
      )}
      {lost.length > 0 && (
        <Notice title="A machine does not answer">New output is missing from {[...missing].slice(0, maxSources).join(", ")}.</Notice>
      )}
      <LogView merged sources={sources} name={`${project.name}-${service.name}`}>
        <select aria-label={picker.label} value={picker.value} onChange={(event) => picker.onChange(event.currentTarget.value)}>
          {picker.options.map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
      </LogView>
    </>
  );
}
