import type { Agent } from "../api/types";
import { Age, type Column, LiveTable, Page, Pair, reservedColumns, Status } from "../components";
import { count, percent, words } from "../lib/format";
import { type SectionProps, to } from "../lib/router";
import { NoAgents } from "./AgentMap";
import { AgentPage } from "./AgentPage";

const pressure = ({ used }: Agent) => used && Math.max(used.cpu_pressure ?? 0, used.mem_pressure ?? 0, used.io_pressure ?? 0);

const columns: Column<Agent>[] = [
  { title: "Host", sort: "host", cell: (a) => a.host },
  {
    title: "State",
    sort: "state",
    cell: (a) => (
      <>
        <Status state={a.state} /> <span class="muted wide">{a.conditions?.map((c) => words(c.type)).join(", ")}</span>
      </>
    ),
  },
  ...reservedColumns((a: Agent) => a.borrowed),
  { title: "Idle", kind: "number", wide: true, cell: (a) => (a.idle ? <Pair of={a.idle} /> : <span class="muted">lending off</span>) },
  { title: "Pressure", kind: "number", sort: "-pressure", wide: true, cell: (a) => percent(pressure(a)) },
  { title: "Tasks", kind: "number", sort: "-tasks", wide: true, cell: (a) => count(a.tasks) },
  { title: "Since", kind: "number", sort: "-since", wide: true, cell: (a) => <Age at={a.since} /> },
];

export function Agents({ path: [id] }: SectionProps) {
  if (id) return <AgentPage key={id} id={id} />;
  return (
    <Page title="Agents">
      <LiveTable
        path="views/agents"
        label="agents"
        columns={columns}
        sort="host"
        rowKey={(a) => a.id}
        rowHref={(a) => to.agent(a.id)}
        empty={<NoAgents />}
      />
    </Page>
  );
}
