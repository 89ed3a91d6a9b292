// The paths at which the master relays the logs, files and terminals of tasks.

import type { Params } from "../lib/address";
import * as http from "./http";

/** TaskRef has the IDs that name a task on its agent. */
export interface TaskRef {
  agent: string;
  framework: string;
  task: string;
  /** It is being launched, so its sandbox may not exist yet. */
  starting?: boolean;
}

type What = "log" | "terminal";

const target = ({ agent, framework, task }: TaskRef, what: What, params?: Params) =>
  [`relay/${encodeURIComponent(agent)}/task/${what}`, { framework, task, ...params }] as const;

/** relayURL returns the address of a download. */
export const relayURL = (task: TaskRef, what: What, params?: Params) => http.keyedURL(...target(task, what, params));

/** socketURL returns the address of a WebSocket. */
export const socketURL = (task: TaskRef, what: What, params?: Params) => new URL(http.socketURL(...target(task, what, params)));
