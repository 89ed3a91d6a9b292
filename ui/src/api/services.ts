// The parts of the API for services that the page uses. The Go packages api/mezzo/services and services/spec explain the fields.

export interface Status {
  projects: Project[];
  unknown_teams?: string[];
}

export interface Project {
  team: string;
  name: string;
  revision: number;
  framework_id?: string;
  blocked?: string;
  services: Service[];
  failed_release?: Release;
}

export interface Source {
  commit?: string;
  dirty?: boolean;
}

export interface Release {
  number: number;
  created: string;
  user: string;
  source?: Source;
  current?: boolean;
  outcome: Outcome | "superseded";
  undone?: boolean;
  undone_services?: string[];
  changed?: string[];
  more_changed?: number;
  rolled_back_by?: string;
  failure?: { service: string; cause: string; stays?: string; running?: string; next?: string };
}

export interface Service {
  name: string;
  mode: "replicated" | "global" | "job" | "global-job";
  image: string;
  version: number;
  release?: number;
  state: string;
  user?: string;
  message?: string;
  desired: number;
  running: number;
  ready: number;
  up_to_date: number;
  failing?: number;
  restarts?: number;
  not_listening?: number;
  rollout?: Rollout;
  ports?: string[];
  sites?: Site[];
  size: Size;
  recommended?: Size;
  next_run?: string;
  last_outcome?: Outcome;
  outage?: { since: string; cause: string; next: string };
  tasks?: Replica[];
}

export interface Site {
  name: string;
  certificate: { state: "pending" | "failed" | "valid" | "expired" | "unknown"; source?: string; expires?: string };
  requests?: Record<string, number>;
  agents: number;
  problems?: string[];
}

export type Outcome = "in_progress" | "succeeded" | "rolled_back" | "failed" | "skipped";

export interface Rollout {
  version: number;
  release?: number;
  outcome: Outcome;
  message?: string;
  started?: string;
  ended?: string;
}

export interface Size {
  cpus: number;
  mem_mb: number;
  cpu_limit?: number;
  mem_limit_mb?: number;
  automatic?: boolean;
}

/** Replica is the Go type Task. */
export interface Replica {
  id: string;
  slot: number;
  version: number;
  release?: number;
  agent_id?: string;
  host?: string;
  address?: string;
  state: string;
  ready: boolean;
  moving?: boolean;
  health_unknown?: boolean;
  message?: string;
  restarts?: number;
  started?: string;
  ended?: string;
}

export interface Version {
  number: number;
  created: string;
  user: string;
  rolled_back?: string;
  rolled_back_by?: string;
  current?: boolean;
  release?: number;
  source?: Source;
  failed?: boolean;
  spec: Spec;
  differences?: Difference[];
}

export interface Spec {
  job?: { schedule?: string; time_zone?: string; overlap?: string; retries?: number; timeout?: string };
  autoscale?: { min: number; max: number; cpu_percent?: number };
  update?: UpdatePolicy;
  rollback?: UpdatePolicy;
  placement?: { constraints?: { field: string; operator: string; value: string }[] };
  depends_on?: { service: string; until?: string }[];
  task: {
    image: { name: string; digest?: string };
    mounts?: { kind: string; source?: string; target: string }[];
    network_mode?: string;
    networks?: { name: string }[];
  };
}

export interface UpdatePolicy {
  parallelism?: number;
  order?: "start-first" | "stop-first";
  on_failure?: "rollback" | "pause" | "continue";
}

export interface Difference {
  field: string;
  old?: string;
  new?: string;
}

export interface Run {
  team: string;
  project: string;
  service: string;
  number: number;
  outcome: Outcome;
  message?: string;
  scheduled?: string;
  started?: string;
  ended?: string;
  succeeded: number;
  failed: number;
  tasks?: Replica[];
}

export interface ServiceEvent {
  id: string;
  time: string;
  kind: string;
  service?: string;
  user?: string;
  task?: string;
  message?: string;
  severity?: string;
}

export interface Failure extends ServiceEvent {
  slot?: number;
  host?: string;
  framework_id?: string;
  output?: { stream: "stdout" | "stderr"; text: string }[];
  no_output?: "empty" | "missing" | "forbidden";
}

export interface Command {
  verb: "scale" | "restart" | "retry" | "rollback" | "run";
  replicas?: number;
  release?: number;
}

export interface Plan {
  revision: number;
  changes: Change[];
  warnings?: string[];
  questions?: { text: string }[];
}

export interface Change {
  service: string;
  action: "unchanged" | "create" | "update" | "resize" | "adjust" | "remove";
  release?: number;
  differences?: Difference[];
  notes?: string[];
}

/** Scope names one service. */
export type Scope = { team: string; project: string; service: string };

export const isJob = (service: Service) => service.mode.endsWith("job");

export interface DrainPlan {
  tasks: DrainedTask[];
  volumes: DrainedVolume[];
  outages: number;
  hidden?: number;
  hidden_down?: number;
  jobs_killed?: number;
  hidden_volumes?: number;
  hidden_moves?: number;
}

export interface DrainedTask {
  team?: string;
  task: string;
  name: string;
  outcome: "down" | "ends" | "may_kill" | "finishes" | "moves_data" | "restarts" | "moves" | "leaves";
  to?: string;
  detail?: string;
}

export interface DrainedVolume {
  team: string;
  name: string;
  to?: string;
  detail?: string;
  bytes?: number;
  stored?: boolean;
}

export interface Catalogue {
  volumes: { name: string; snapshots: Snapshot[] }[];
}

export interface Snapshot {
  id: string;
  time: string;
  bytes: number;
  /** In nanoseconds. */
  pause?: number;
  where: string;
  state: "good" | "unverified" | "damaged" | "deleting";
  error?: string;
  manual?: boolean;
  former?: boolean;
  unreachable?: boolean;
  same_machine?: boolean;
}

export interface Queue {
  whole?: OneOff;
  jobs: OneOff[] | null;
  omitted?: number;
}

export interface OneOff {
  id: string;
  name: string;
  user?: string;
  state: string;
  message?: string;
  priority?: number;
  retried?: number;
  exit_code?: number;
  array?: { count: number; launched: number; succeeded: number; failed_count?: number };
  gang?: boolean;
  image?: string;
  command?: string;
  fails_on?: string;
  results_until?: string;
  place?: number;
  waits_for?: string;
  wait_reason?: string;
  hint?: string;
  preemptible?: boolean;
  preemptions?: number;
  starved?: number;
  to_ordinary?: string;
  framework_id?: string;
  agent_id?: string;
  host?: string;
  usage?: JobUsage;
  submitted: string;
  ended?: string;
}

export interface JobUsage {
  wait_seconds: number;
  tasks?: number;
  measured?: number;
  run_seconds?: number;
  reserved_cpu_seconds?: number;
  setup_seconds?: number;
  program_seconds?: number;
  reserved_mem_mb?: number;
  cpu_seconds?: number;
  peak_mem_mb?: number;
}

export interface JobHistory {
  jobs: OneOff[] | null;
  omitted?: number;
  forgotten?: string;
}
