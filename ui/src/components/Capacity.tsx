import type { Agent } from "../api/types";
import { bytes, cpus, duration, type Format, plural } from "../lib/format";
import { href } from "../lib/router";
import { type Column, Table } from "./Table";

type Sums = Partial<Pick<Agent, "total" | "allocated" | "used" | "borrowed" | "idle" | "preempted">>;

interface Resource {
  name: string;
  key: "cpus" | "mem_bytes";
  format: Format;
}

const resources: Resource[] = [
  { name: "CPUs", key: "cpus", format: cpus },
  { name: "Memory", key: "mem_bytes", format: bytes },
];

/** Capacity shows how much of an agent or of the cluster is reserved, used, borrowed and idle, and what preemptions have cost. */
export function Capacity({ of }: { of: Sums }) {
  const columns: Column<Resource>[] = [
    { title: "Resource", cell: (r) => r.name },
    { title: "Total", kind: "number", wide: true, cell: (r) => r.format(of.total?.[r.key]) },
    { title: "Reserved", kind: "number", cell: (r) => r.format(of.allocated?.[r.key]) },
    { title: "Used", kind: "number", cell: (r) => r.format(of.used?.unknown?.includes(r.key) ? undefined : of.used?.[r.key]) },
    { title: "Borrowed", kind: "number", cell: (r) => r.format(of.borrowed?.[r.key]) },
    { title: "Idle", kind: "number", cell: (r) => (of.idle ? r.format(of.idle[r.key]) : <span class="muted">lending off</span>) },
  ];
  return (
    <>
      <Table label="resources" columns={columns} rows={resources} rowKey={(r) => r.key} />
      <p class="muted">
        Preemptible jobs can borrow what is idle.{" "}
        {of.preempted && (
          <>
            {plural(of.preempted.tasks, "preemption")} in the last hour cost {duration(of.preempted.cpu_seconds)} of CPU time.{" "}
            <a href={href(["usage"])}>See each day's total</a>.
          </>
        )}
      </p>
    </>
  );
}
