import type { TaskDetail, Traffic } from "../api/types";
import { Facts, Grid, Labels, Notice, Section, Table, Timeline, toneOf } from "../components";
import { Explanation } from "../frameworks/Explanation";
import { bytes, cpus, duration, words } from "../lib/format";
import { to } from "../lib/router";
import { LastLines } from "../logs/LastLines";
import type { Source } from "../logs/useLogs";
import { Charts } from "./Charts";
import { hasEnded, lifetime } from "./state";
import { briefColumns, taskKey, taskLink } from "./TaskTable";
import { StallText, Why } from "./Why";

interface Props {
  task: TaskDetail;
  /** Set if the user may read the logs. */
  output?: { source: Source; link: string };
}

/** Summary is the first tab of a task. What went wrong comes first. */
export function Summary({ task, output }: Props) {
  const events = task.events.map((event, i) => ({
    key: task.events.length - i,
    at: event.time,
    tone: event.bad ? ("bad" as const) : toneOf(event.what),
    title: event.reason && event.reason !== "command_executor_failed" ? `${event.what}: ${words(event.reason)}` : event.what,
    text: event.message,
  }));
  return (
    <>
      <Why task={task} />
      {task.stall && (
        <Notice title="It is stalled">
          <StallText task={task} />
        </Notice>
      )}
      {task.state === "waiting" && !task.built_in && <Explanation framework={task.framework} brief={!!task.message} />}
      {output && (hasEnded(task.state) || task.healthy === false) && (
        <Section title="Last output" aside={<a href={output.link}>The whole log</a>}>
          <LastLines source={output.source} />
        </Section>
      )}
      {task.agent && <Charts task={task} />}
      <Grid>
        <Section title="Details">
          <Details task={task} />
        </Section>
        {events.length > 0 && (
          <Section title="History">
            <Timeline items={events} />
          </Section>
        )}
      </Grid>
      {task.others.length > 0 && (
        <Section title="Other tasks with this name">
          <Table label="other tasks" rows={task.others} columns={briefColumns} rowKey={taskKey} rowHref={(t) => taskLink(t)} />
        </Section>
      )}
    </>
  );
}

function Details({ task }: { task: TaskDetail }) {
  const { allocated } = task;
  const took = lifetime(task);
  const mono = (text?: string) => text && <span class="mono">{text}</span>;
  const flow = (total: number, rate: number, verb: string) => `${bytes(total)} ${verb}${hasEnded(task.state) ? "" : ` (${bytes(rate)}/s)`}`;
  const traffic = (t: Traffic | undefined, into: string, out: string) =>
    t && `${flow(t.in_bytes, t.in_rate, into)}, ${flow(t.out_bytes, t.out_rate, out)}`;
  const labels = task.labels.filter((label) => !label.key.startsWith("mezzo."));
  return (
    <Facts
      items={[
        ["ID", mono(task.id)],
        ["Framework", !task.built_in && <a href={to.framework(task.framework)}>{task.framework_name || task.framework}</a>],
        ["Team", task.team],
        ["Owner", task.submitter || (!task.team && task.principal)],
        ["Array", task.array && task.team && <a href={to.array(task.team, task.array)}>{task.array}</a>],
        ["Role", !task.built_in && task.role && <a href={to.role(task.role)}>{task.role}</a>],
        ["Image", mono(task.image)],
        ["Ran", mono(task.runs)],
        ["User", task.user],
        ["Run", task.run || undefined],
        ["Capacity", task.borrower && "borrowed, so the task can be preempted"],
        ["CPUs", cpus(allocated.cpus) + (task.cpu_limit ? `, at most ${cpus(task.cpu_limit)}` : "")],
        ["Exclusive CPUs", mono(task.exclusive_cpus)],
        ["Memory", bytes(allocated.mem_bytes) + (task.mem_limit_bytes ? `, at most ${bytes(task.mem_limit_bytes)}` : "")],
        ["Peak memory", !!task.used?.peak_mem_bytes && bytes(task.used.peak_mem_bytes)],
        ["Disk", !!allocated.disk_bytes && bytes(allocated.disk_bytes)],
        ["Disk used", !!task.used?.disk_bytes && bytes(task.used.disk_bytes) + (task.used.frozen ? ", frozen" : "")],
        ["Disk I/O", traffic(task.used?.io, "read", "written")],
        ["Network", traffic(task.used?.network, "received", "sent")],
        ["GPUs", allocated.gpus || undefined],
        ["Took", took !== undefined && duration(took)],
        ["Exit code", task.exit_code],
        ["Addresses", mono(task.addresses.join(", "))],
        ["Executor", !task.built_in && mono(task.executor)],
        ["Labels", labels.length > 0 && <Labels labels={labels} />],
      ]}
    />
  );
}
