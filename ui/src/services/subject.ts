import type { Project, Service, Spec, UpdatePolicy, Version } from "../api/services";
import { count } from "../lib/format";

/** Scope names one service. */
export type Scope = { team: string; project: string; service: string };

export const isJob = (service: Service) => service.mode.endsWith("job");

/** Subject is the service or job that a page is about. */
export interface Subject {
  scope: Scope;
  project: Project;
  service: Service;
  /** The kept versions, the newest first. Empty while they are loading. */
  versions: Version[];
  /** The description of the current version. */
  spec?: Spec;
  /** Whether the user may read the output of its tasks; undefined while that is loading. */
  readable?: boolean;
}

/** fullName returns "PROJECT/SERVICE", as commands take it. */
export const fullName = ({ scope }: Subject) => `${scope.project}/${scope.service}`;

/** "All at once" in the API (spec.MaxReplicas). */
const allReplicas = 100_000;

/** policyText says how tasks are replaced, such as "1 at a time, each after its replacement is ready". */
export function policyText({ parallelism = 1, order }: UpdatePolicy = {}): string {
  const batch = parallelism >= allReplicas ? "all at once" : `${count(parallelism)} at a time`;
  return `${batch}, ${order === "stop-first" ? "stopping the old task first" : "starting the new task first"}`;
}
