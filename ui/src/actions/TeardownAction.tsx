import type { FrameworkDetail } from "../api/types";
import { plural } from "../lib/format";
import { Action, Confirm, operatorCall } from "./Action";
import { commandLine } from "./commands";

export function TeardownAction({ framework }: { framework: FrameworkDetail }) {
  const obstacle = framework.state === "completed" ? "The framework has been removed already." : undefined;
  const command = commandLine(["frameworks", "teardown"], [framework.id]);
  const run = () => operatorCall("teardown", { framework_id: { value: framework.id } });
  return (
    <Action label="Tear down" offered={framework.may.includes("teardown") && !obstacle}>
      {(close) => (
        <Confirm
          title={`Tear down ${framework.name}`}
          verb="Tear down"
          danger
          command={command}
          run={run}
          obstacle={obstacle}
          onClose={close}
        >
          {framework.team ? (
            <p>
              <b>This stops all services and jobs of team {framework.team}.</b> The master kills their {plural(framework.tasks, "task")},
              and none starts again until a member deploys or restarts something. Volumes are kept.
            </p>
          ) : (
            <p>
              The master kills its {plural(framework.tasks, "task")}, and removes the framework. It can't subscribe with this ID again. Its
              reservations and volumes are kept.
            </p>
          )}
        </Confirm>
      )}
    </Action>
  );
}
