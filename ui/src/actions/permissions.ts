import { useLive } from "../api/live";
import type { Caller } from "../api/types";

/** useMember returns the user, with their permissions in a team. It is undefined until the master has answered. */
export const useMember = (team: string | undefined) => useLive<Caller>(team ? "views/me" : undefined, { team }).data;

/** teamFlag returns the value of --team for a command. The user's shell may have chosen another team, unless there is only one. */
export const teamFlag = (me: Caller | undefined, team: string | undefined) =>
  me?.teams.length === 1 && me.team === team ? undefined : team;
