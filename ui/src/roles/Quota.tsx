import type { Quota } from "../api/types";
import { type Column, Status, Table } from "../components";
import { cpus, megabytes } from "../lib/format";

const nouns = new Map([
  ["cpus", "CPUs"],
  ["mem", "memory"],
  ["gpus", "GPUs"],
]);
const noun = (resource: string) => nouns.get(resource) ?? resource;
const amount = (resource: string, value?: number) => (resource === "mem" || resource === "disk" ? megabytes : cpus)(value);

/** describeQuota returns "at least 2 CPUs; at most 4 CPUs, 8 GiB memory", or "" without a quota. */
export function describeQuota(quota: Quota | undefined): string {
  const part = (lead: string, values: Record<string, number> = {}) => {
    const list = Object.entries(values).map(([resource, value]) => `${amount(resource, value)} ${noun(resource)}`);
    return list.length > 0 && `${lead} ${list.join(", ")}`;
  };
  return [part("at least", quota?.guarantee), part("at most", quota?.limit)].filter(Boolean).join("; ");
}

/** QuotaTable has a row for each resource with a guarantee or a limit. */
export function QuotaTable({ quota }: { quota: Quota }) {
  const columns: Column<string>[] = [
    { title: "Resource", cell: noun },
    { title: "Consumed", kind: "number", cell: (r) => amount(r, quota.consumed[r] ?? 0) },
    { title: "Guarantee", kind: "number", cell: (r) => amount(r, quota.guarantee[r]) },
    { title: "Limit", kind: "number", cell: (r) => amount(r, quota.limit[r]) },
    {
      title: "Remaining quota",
      kind: "number",
      cell: (r) => {
        const room = (quota.limit[r] ?? Number.POSITIVE_INFINITY) - (quota.consumed[r] ?? 0);
        return room > 0 ? amount(r, room) : <Status state="full" tone="warn" label="at the limit" />;
      },
    },
  ];
  return <Table label="quota" columns={columns} rows={Object.keys({ ...quota.guarantee, ...quota.limit })} rowKey={(r) => r} />;
}
