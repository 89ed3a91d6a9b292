import "./agents.css";
import { useLive } from "../api/live";
import type { Agent, List } from "../api/types";
import { Choice, CPUBar, Empty, MemoryBar, Section, Status } from "../components";
import { amounts, plural } from "../lib/format";
import { to, useParam } from "../lib/router";
import { Cells, measures } from "./Cells";

/** Up to this many agents get a tile with their name and numbers. In a larger cluster, each gets a cell. */
const maxTiles = 20;

/** AgentMap shows all agents at once. */
export function AgentMap({ agents }: { agents: number }) {
  const [chosen, choose] = useParam("map", measures[0][0]);
  const [measure] = measures.find(([name]) => name === chosen) ?? measures[0];
  if (agents > maxTiles) {
    return (
      <Section title="Agents" aside={<Choice label="Colour of the agents" options={measures} value={measure} onChange={choose} />}>
        <Cells measure={measure} />
      </Section>
    );
  }
  return (
    <Section title="Agents" aside={agents > 0 && "used by the machine / reserved"}>
      {agents > 0 ? <Tiles /> : <NoAgents />}
    </Section>
  );
}

export function NoAgents() {
  return (
    <Empty title="No agent has joined yet" command="mezzo agent --help">
      Tasks run on agents. Start one on each machine. In a secured cluster it needs a join token.
    </Empty>
  );
}

function Tiles() {
  const agents = useLive<List<Agent>>("views/agents", { limit: maxTiles }).data?.items ?? [];
  return (
    <div class="agent-tiles">
      {agents.map((agent) => (
        <a key={agent.id} class="agent-tile card" href={to.agent(agent.id)}>
          <span class="agent-tile-head">
            <strong>{agent.host}</strong>
            {agent.state === "active" ? <span class="muted">{plural(agent.tasks, "task")}</span> : <Status state={agent.state} />}
          </span>
          <CPUBar of={agent} />
          <MemoryBar of={agent} />
          {agent.borrowed?.cpus > 0 && <span class="muted">{amounts(agent.borrowed)} borrowed</span>}
        </a>
      ))}
    </div>
  );
}
