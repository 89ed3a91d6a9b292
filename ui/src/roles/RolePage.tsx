import { QuotaAction } from "../actions/QuotaAction";
import { useLive } from "../api/live";
import type { History, RoleDetail } from "../api/types";
import { Chart, Empty, Grid, Loaded, Page, Section, UsageCharts } from "../components";
import { FrameworkTable } from "../frameworks/Frameworks";
import { useMesos, useRoleWord } from "../frameworks/mesos";
import { amounts, capital, cpus, percent, plural } from "../lib/format";
import { href } from "../lib/router";
import { TaskTable } from "../tasks/TaskTable";
import { describeQuota, QuotaTable } from "./Quota";

export function RolePage({ name }: { name: string }) {
  const live = useLive<RoleDetail>("views/role", { id: name });
  const history = useLive<History>("views/history", { role: name }).data;
  const mesos = useMesos();
  const word = useRoleWord();
  if (live.data?.unused) {
    return (
      <Page title={capital(word)} crumbs={[[`${capital(word)}s`, href(["roles"])]]}>
        <Empty title={`No such ${word}`}>
          No team has the name {name}, and nothing uses it. Press <kbd>/</kbd> to search.
        </Empty>
      </Page>
    );
  }
  return (
    <Loaded live={live} what={word} page>
      {(role) => (
        <Page
          title={role.name}
          crumbs={[[`${capital(word)}s`, href(["roles"])]]}
          summary={summary(role)}
          actions={<QuotaAction role={role} />}
        >
          <Grid thirds>
            <UsageCharts history={history} />
            <Chart
              title="Share"
              note="of its dominant resource"
              times={history?.times ?? []}
              series={[{ label: "share", values: history?.share ?? [], color: "series-1", shape: "line" }]}
              format={percent}
              atLeast={0.1}
            />
          </Grid>
          {role.quota && describeQuota(role.quota) && (
            <Section title="Quota" aside={mesos && "counts its reservations, and the roles below it"}>
              <QuotaTable quota={role.quota} />
            </Section>
          )}
          {mesos && (
            <Section title="Frameworks">
              <FrameworkTable role={name} />
            </Section>
          )}
          <Section title="Tasks">
            <TaskTable params={{ role: name, fold: true }} sort="-cpu" />
          </Section>
        </Page>
      )}
    </Loaded>
  );
}

function summary(role: RoleDetail): string {
  const reserved = amounts(role.reserved);
  const parts = [
    plural(role.tasks, "task"),
    `weight ${cpus(role.weight)}`,
    !describeQuota(role.quota) && "no quota",
    reserved && `${reserved} reserved`,
  ];
  return parts.filter(Boolean).join(" · ");
}
