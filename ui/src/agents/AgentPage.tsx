import { AgentActions } from "../actions/AgentActions";
import { useLive } from "../api/live";
import type { AgentDetail, AgentState, Executor, History, List, Reservation, Volume } from "../api/types";
import {
  Age,
  Capacity,
  Chart,
  type Column,
  Events,
  Facts,
  Grid,
  Labels,
  Loaded,
  Notice,
  Page,
  Prose,
  Section,
  Status,
  Table,
  toneOf,
  UsageCharts,
  usageColumns,
} from "../components";
import { useMesos } from "../frameworks/mesos";
import { useNow } from "../lib/clock";
import { amounts, capital, dateTime, none, percent, plural, unix, words } from "../lib/format";
import { href, linkTo, to } from "../lib/router";
import { TaskTable } from "../tasks/TaskTable";

const meanings: Partial<Record<AgentState, string>> = {
  unreachable:
    "The master can't reach this agent. Its tasks may still run. Check the machine, its network, and the agent's log. " +
    "If the machine is lost for good, an admin removes it with `mezzo agents rm`.",
  suspect: "The agent has been silent for some seconds. It gets no new tasks, and the master can't confirm that its tasks still run.",
  disconnected: "The agent has lost its connection to the master. Its tasks keep running. It counts as unreachable if it does not return.",
  reconnecting: "The agent has not registered with the new leader yet. Its tasks keep running.",
  drained: "The agent has no tasks left, and gets no new ones until an operator reactivates it.",
  deactivated: "The agent keeps its tasks, but gets no new ones until an operator reactivates it.",
};

const executorColumns: Column<Executor>[] = [
  { title: "Executor", cell: (e) => e.id },
  { title: "Framework", cell: (e) => <a href={to.framework(e.framework)}>{e.framework_name}</a> },
  ...usageColumns,
];

const reservationColumns: Column<Reservation>[] = [
  { title: "Role", cell: (r) => r.role },
  { title: "Reserved", kind: "text", cell: (r) => amounts(r.total) || none },
  { title: "Allocated", kind: "text", cell: (r) => amounts(r.allocated) || none },
];

export function AgentPage({ id }: { id: string }) {
  const live = useLive<AgentDetail>("views/agent", { id });
  const history = useLive<History>("views/history", { agent: id }).data;
  const mesos = useMesos();
  return (
    <Loaded live={live} what="agent" page>
      {(agent) => (
        <Page
          title={agent.host}
          crumbs={[["Agents", href(["agents"])]]}
          status={<Status state={agent.state} />}
          summary={[amounts(agent.total), plural(agent.tasks, "task")].filter(Boolean).join(" · ")}
          actions={<AgentActions agent={agent} />}
        >
          <Notices agent={agent} />
          {agent.drain && <MovingVolumes agent={id} />}
          <Grid thirds>
            <UsageCharts history={history} total={agent.total} />
            <Chart
              title="Pressure"
              note="share of time spent waiting"
              times={history?.times ?? []}
              format={percent}
              atLeast={0.2}
              series={[
                { label: "CPU", values: history?.cpu_pressure ?? [], color: "series-1", shape: "line" },
                { label: "memory", values: history?.mem_pressure ?? [], color: "series-2", shape: "line" },
                { label: "disk", values: history?.io_pressure ?? [], color: "series-3", shape: "line" },
              ]}
            />
          </Grid>
          <Section title="Capacity">
            <Capacity of={agent} />
          </Section>
          <Section title="Tasks">
            <TaskTable params={{ agent: id }} sort="-cpu" />
          </Section>
          {agent.executors.length > 0 && (
            <Section title="Executors" aside="their usage includes their tasks">
              <Table label="executors" columns={executorColumns} rows={agent.executors} rowKey={(e) => `${e.framework}/${e.id}`} />
            </Section>
          )}
          {agent.reservations.length > 0 && (
            <Section title="Reservations">
              <Table
                label="reservations"
                columns={reservationColumns}
                rows={agent.reservations}
                rowKey={(r) => r.role}
                rowHref={(r) => to.role(r.role)}
              />
            </Section>
          )}
          <Events events={agent.events} />
          <Section title="Details">
            <Facts
              items={[
                ["Address", agent.address ?? agent.last_address],
                ["Version", agent.version],
                [agent.state === "unreachable" ? "Unreachable since" : "Registered", agent.since && dateTime(agent.since)],
                ["Region", agent.region],
                ["Zone", agent.zone],
                ["Held for a gang", agent.held?.cpus > 0 && amounts(agent.held)],
                ["On offer", mesos && amounts(agent.offered)],
                ["Attributes", agent.attributes.length > 0 && <Labels labels={agent.attributes} />],
                ["ID", <code>{agent.id}</code>],
              ]}
            />
          </Section>
        </Page>
      )}
    </Loaded>
  );
}

function Notices({ agent }: { agent: AgentDetail }) {
  const { slow } = agent;
  const meaning = meanings[agent.state];
  return (
    <>
      {meaning && (
        <Notice tone={toneOf(agent.state) === "bad" ? "bad" : "warn"}>
          <Prose text={meaning} />
        </Notice>
      )}
      {agent.drain === "draining" && <Drain agent={agent} />}
      {agent.conditions?.map((condition) => (
        <Notice key={condition.type} tone="bad" title={`${capital(words(condition.type))}: the agent takes no new tasks`}>
          <Prose text={condition.message} />
        </Notice>
      ))}
      {slow && (
        <Notice title={slow.title}>
          {slow.detail} {slow.cause && <a href={linkTo(slow.cause)}>Open {slow.cause.name}</a>}
        </Notice>
      )}
      {agent.maintenance && (
        <Notice tone="busy">
          Scheduled maintenance: {dateTime(agent.maintenance)}, <Age at={agent.maintenance} ago />.
        </Notice>
      )}
    </>
  );
}

/** Drain says until when jobs may finish, and what else a drain waits for. */
function Drain({ agent: { job_deadline: deadline, unacknowledged } }: { agent: AgentDetail }) {
  const passed = useNow() >= (unix(deadline) ?? 0);
  return (
    <Notice title="The agent is moving or stopping its tasks, and gets no new ones">
      {deadline && (
        <p>
          {passed ? "Jobs could finish" : "Jobs may finish"} until {dateTime(deadline)}, <Age at={deadline} ago />. The drain kills those
          that run longer.
        </p>
      )}
      {unacknowledged && <p>It waits until {unacknowledged.map((f) => f.name).join(", ")} has acknowledged the end of a task.</p>}
    </Notice>
  );
}

/** MovingVolumes shows the moves of a drain. The master calls an agent drained while its unused volumes still move. */
function MovingVolumes({ agent }: { agent: string }) {
  const moving = useLive<List<Volume>>("views/volumes", { agent, limit: 1000 }).data?.items.filter((v) => v.moving) ?? [];
  if (moving.length === 0) return null;
  return (
    <Notice title="Data is still moving; keep the machine on">
      <ul>
        {moving.map((v) => (
          <li key={v.id}>
            <a href={to.volume(v.id)}>{v.name}</a>: {v.activity}
          </li>
        ))}
      </ul>
    </Notice>
  );
}
