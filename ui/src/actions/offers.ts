import { useAnswer } from "../api/answer";
import { get } from "../api/http";
import type { Commands, Project } from "../api/services";
import type { Caller } from "../api/types";

/** The requests under way, by key. The buttons of one page share one. */
const asking = new Map<string, Promise<Commands>>();

/**
 * useCommands returns the commands that the leader would accept for a project, or for one of its services. It does not watch them,
 * because each answer costs a dry run of every rollback. It asks again when the project or the user's permissions change.
 */
export function useCommands(me: Caller | undefined, project: Project, service?: string): Commands | undefined {
  const scope = { team: project.team, project: project.name, service };
  // A rollback depends on how the rollouts have ended, and a job's next run on its present one.
  const outcomes = [...new Set(project.services?.map((s) => s.rollout?.outcome))].sort();
  const own = project.services?.find((s) => s.name === service);
  const states = [outcomes, own?.state, own?.version, own?.last_outcome, own?.rollout?.outcome];
  const key = JSON.stringify([scope, me?.may, project.revision, project.blocked, states]);
  return useAnswer(key, async () => {
    if (!me) return undefined;
    const answer = asking.get(key) ?? get<Commands>("services/commands", scope).finally(() => asking.delete(key));
    asking.set(key, answer);
    return answer;
  }).data;
}
