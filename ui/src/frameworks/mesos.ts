import { useLive } from "../api/live";
import type { Caller } from "../api/types";

/** useMesos reports whether the user sees a Mesos framework. Until then, the page leaves out frameworks, offers and roles. */
export const useMesos = () => !!useLive<Caller>("views/me").data?.has_frameworks;

/** useRoleWord returns what the page calls a role. Without Mesos frameworks, each role is a team. */
export const useRoleWord = () => (useMesos() ? "role" : "team");
