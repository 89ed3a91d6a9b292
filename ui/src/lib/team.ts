import { useLive } from "../api/live";
import type { Caller } from "../api/types";
import { Store, useStore } from "./store";

/** key names the choice in localStorage. Clusters behind one proxy share an origin, so it contains the path. */
const key = `mezzo.team ${location.pathname}`;

function stored(): string {
  try {
    return localStorage.getItem(key) ?? "";
  } catch {
    return ""; // the browser blocks storage
  }
}

const chosen = new Store(stored());

/** useTeams returns the teams that the user may see. */
export const useTeams = () => useLive<Caller>("views/me").data?.teams;

/** useTeam returns the team that the lists of services, jobs, tasks and volumes show, or "" for all. */
export function useTeam(): string {
  const team = useStore(chosen);
  const teams = useTeams();
  return !teams || (teams.length > 1 && teams.includes(team)) ? team : ""; // a hidden choice must not filter
}

export function chooseTeam(team: string): void {
  chosen.set(team);
  try {
    localStorage.setItem(key, team);
  } catch {
    // The choice lasts until the next reload.
  }
}
