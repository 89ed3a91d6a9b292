import { useState } from "preact/hooks";
import { useLive } from "../api/live";
import type { AgentDetail, List, Task } from "../api/types";
import { count, plural } from "../lib/format";
import { Action, Confirm, GraceField, operatorCall } from "./Action";
import { commandLine } from "./commands";

/** AgentActions offers what the user may do with an agent in its present state. */
export function AgentActions({ agent }: { agent: AgentDetail }) {
  const draining = agent.state === "draining" || agent.state === "drained";
  const send = (call: string) => () => operatorCall(call, { agent_id: { value: agent.id } });
  const command = (verb: string) => commandLine(["agents", verb], [agent.id]);
  return (
    <>
      {agent.may.includes("reactivate") && (agent.deactivated || draining) && (
        <Action label="Reactivate">
          {(close) => (
            <Confirm
              title={`Reactivate ${agent.host}`}
              verb="Reactivate"
              command={command("reactivate")}
              run={send("reactivate_agent")}
              onClose={close}
            >
              <p>New tasks can start on this agent again. Tasks that a drain has moved stay where they are.</p>
            </Confirm>
          )}
        </Action>
      )}
      {agent.may.includes("deactivate") && !agent.deactivated && !draining && (
        <Action label="Deactivate">
          {(close) => (
            <Confirm
              title={`Deactivate ${agent.host}`}
              verb="Deactivate"
              command={command("deactivate")}
              run={send("deactivate_agent")}
              onClose={close}
            >
              <p>No new task starts on this agent until you reactivate it. Running tasks continue.</p>
            </Confirm>
          )}
        </Action>
      )}
      {agent.may.includes("drain") && !draining && (
        <Action label="Drain">{(close) => <DrainDialog agent={agent} onClose={close} />}</Action>
      )}
    </>
  );
}

function DrainDialog({ agent, onClose }: { agent: AgentDetail; onClose: () => void }) {
  const [grace, setGrace] = useState("");
  const tasks = useLive<List<Task>>("views/tasks", { agent: agent.id, state: "active", sort: "name", limit: 8 }).data?.items ?? [];
  const limit = grace ? `${Number(grace)}s` : undefined;
  const run = () => operatorCall("drain_agent", { agent_id: { value: agent.id }, max_grace_period: limit });
  return (
    <Confirm
      title={`Drain ${agent.host}`}
      verb="Drain"
      danger
      command={commandLine(["drain"], [agent.id], { grace: limit })}
      run={run}
      onClose={onClose}
    >
      <p>
        No new task starts on this agent until you reactivate it.{" "}
        {agent.tasks ? `The drain ends ${plural(agent.tasks, "task")}:` : "It runs no task now."}
      </p>
      {tasks.length > 0 && (
        <ul class="consequences">
          {tasks.map((task) => (
            <li key={`${task.framework} ${task.id}`}>
              <b>{task.name || task.id}</b>{" "}
              <span class="muted">
                {task.service
                  ? "is replaced, if another agent can run it"
                  : task.built_in
                    ? "ends"
                    : "runs again only if its framework restarts it"}
              </span>
            </li>
          ))}
          {agent.tasks > tasks.length && <li class="muted">and {count(agent.tasks - tasks.length)} more</li>}
        </ul>
      )}
      <GraceField label="Longest grace period in seconds" value={grace} onChange={setGrace} />
    </Confirm>
  );
}
