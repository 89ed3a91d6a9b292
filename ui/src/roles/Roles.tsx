import type { Role } from "../api/types";
import { type Column, Empty, LiveTable, Page, reservedColumns } from "../components";
import { useRoleWord } from "../frameworks/mesos";
import { capital, count, cpus, percent } from "../lib/format";
import { type SectionProps, to } from "../lib/router";
import { describeQuota } from "./Quota";
import { RolePage } from "./RolePage";
import { ShareChart } from "./ShareChart";

const columns: Column<Role>[] = [
  { title: "Share", kind: "number", sort: "-share", cell: (r) => percent(r.share) },
  { title: "Weight", kind: "number", sort: "-weight", wide: true, cell: (r) => cpus(r.weight) },
  { title: "Tasks", kind: "number", sort: "-tasks", wide: true, cell: (r) => count(r.tasks) },
  ...reservedColumns((r: Role) => r.borrowed_idle),
  { title: "Quota", kind: "text", wide: true, cell: (r) => describeQuota(r.quota) || <span class="muted">none</span> },
];

export function Roles({ path }: SectionProps) {
  const word = useRoleWord();
  const name = path.join("/"); // a link that is typed by hand does not escape the slashes of a nested role
  if (name) return <RolePage key={name} name={name} />;
  return (
    <Page title={`${capital(word)}s`}>
      <ShareChart />
      <LiveTable
        path="views/roles"
        params={{ teams: true }}
        label={`${word}s`}
        columns={[{ title: capital(word), sort: "name", cell: (r: Role) => r.name }, ...columns]}
        sort="name"
        rowKey={(r) => r.name}
        rowHref={(r) => to.role(r.name)}
        empty={
          <Empty title={`You see no ${word}`} command="mezzo team add --help">
            An admin can add a team, or add you to one.
          </Empty>
        }
      />
    </Page>
  );
}
