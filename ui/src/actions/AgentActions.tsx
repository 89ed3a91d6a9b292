import type { AgentDetail } from "../api/types";
import { Action, Confirm, operatorCall } from "./Action";
import { commandLine } from "./commands";
import { DrainDialog } from "./DrainDialog";

/** AgentActions offers what the user may do with an agent. It does not go by the agent's state, in which a fault hides a drain. */
export function AgentActions({ agent }: { agent: AgentDetail }) {
  const draining = agent.drain === "draining";
  const outOfService = !!agent.deactivated || !!agent.drain;
  const agent_id = { value: agent.id };
  return (
    <>
      <Action label="Reactivate" offered={agent.may.includes("reactivate") && outOfService}>
        {(close) => (
          <Confirm
            title={`Reactivate ${agent.host}`}
            verb="Reactivate"
            command={commandLine(["agents", "reactivate"], [agent.id], { "cancel-drain": draining })}
            run={() => operatorCall("reactivate_agent", { agent_id, cancel_drain: draining })}
            obstacle={outOfService ? undefined : "The agent has been reactivated already."}
            onClose={close}
          >
            {draining && (
              <p>
                <b>This cancels the drain, which has not finished.</b> The tasks that it has not stopped yet keep running.
              </p>
            )}
            <p>New tasks can start on this agent again. Tasks that a drain has moved stay where they are.</p>
          </Confirm>
        )}
      </Action>
      <Action label="Deactivate" offered={agent.may.includes("deactivate") && !outOfService}>
        {(close) => (
          <Confirm
            title={`Deactivate ${agent.host}`}
            verb="Deactivate"
            command={commandLine(["agents", "deactivate"], [agent.id])}
            run={() => operatorCall("deactivate_agent", { agent_id })}
            obstacle={outOfService ? "The agent is out of service already." : undefined}
            onClose={close}
          >
            <p>No new task starts on this agent until you reactivate it. Running tasks continue.</p>
          </Confirm>
        )}
      </Action>
      <Action label="Drain" offered={agent.may.includes("drain") && !agent.drain}>
        {(close) => <DrainDialog agent={agent} onClose={close} />}
      </Action>
    </>
  );
}
