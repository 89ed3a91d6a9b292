import "./overview.css";
import { AgentMap } from "../agents/AgentMap";
import { useLive } from "../api/live";
import type { History, Overview as Totals } from "../api/types";
import { Capacity, Grid, Page, Section, UsageCharts } from "../components";
import { count } from "../lib/format";
import { href } from "../lib/router";
import { ShareChart, useShares } from "../roles/ShareChart";
import { Attention } from "./Attention";

const sum = (counts: Record<string, number> = {}) => Object.values(counts).reduce((a, b) => a + b, 0);

export function Overview() {
  const totals = useLive<Totals>("views/overview").data;
  const history = useLive<History>("views/history").data;
  const isShared = useShares().roles.length > 1;
  return (
    <Page title="Overview" actions={totals && <Counts totals={totals} />}>
      <Attention idle={totals && sum(totals.agents) > 0 && sum(totals.tasks) + sum(totals.services) + sum(totals.jobs) === 0} />
      <Section title="Reserved and used" aside="up to the last hour">
        <Grid thirds={isShared}>
          <UsageCharts history={history} />
          {isShared && <ShareChart />}
        </Grid>
      </Section>
      {totals && sum(totals.agents) > 0 && (
        <Section title="Capacity">
          <Capacity of={totals} />
        </Section>
      )}
      {totals && <AgentMap agents={sum(totals.agents)} />}
    </Page>
  );
}

function Counts({ totals }: { totals: Totals }) {
  const counts: [number, string, string, string][] = [
    [sum(totals.agents), "agent", "agents", href(["agents"])],
    [totals.tasks.running ?? 0, "running task", "running tasks", href(["tasks"], { state: "active" })],
    [sum(totals.services), "service", "services", href(["services"])],
    [sum(totals.jobs), "job in the queue", "jobs in the queue", href(["queue"])],
  ];
  const frameworks = sum(totals.frameworks);
  if (frameworks > 0) counts.push([frameworks - (totals.frameworks.completed ?? 0), "framework", "frameworks", href(["frameworks"])]);
  return (
    <div class="counts">
      {counts.map(([n, one, many, link]) => (
        <a key={link} href={link}>
          <b>{count(n)}</b> {n === 1 ? one : many}
        </a>
      ))}
    </div>
  );
}
