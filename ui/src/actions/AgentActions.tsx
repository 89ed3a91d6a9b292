import type { AgentDetail } from "../api/types";
import { Action, Confirm, operatorCall } from "./Action";
import { commandLine } from "./commands";
import { DrainDialog } from "./DrainDialog";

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
