import { useState } from "preact/hooks";
import { useAnswer } from "../api/answer";
import { get, keyedURL, messageOf } from "../api/http";
import { Choice, type Column, Empty, Loading, LocalTable, Notice, Page, Section, Status, Table, UsageBar } from "../components";
import { count, type Format, none } from "../lib/format";
import { useParam } from "../lib/router";
import { useTeam } from "../lib/team";

// The Go package api/mezzo/dailyusage explains the fields. An amount is missing if nothing is known about it.
interface Row {
  day?: string;
  team: string;
  reserved_cpu_hours?: number;
  used_cpu_hours?: number;
  reserved_mem_gib_hours?: number;
  used_mem_gib_hours?: number;
  reserved_device_hours?: Record<string, number>;
  gap: boolean;
  unmeasured_task_hours?: number;
  borrowed_cpu_hours?: number;
  borrowed_mem_gib_hours?: number;
  preemptions?: number;
  preempted_cpu_hours?: number;
  borrowing_partial?: boolean;
}

interface Gap {
  from: string;
  to: string;
  reason: "silent" | "old_agent" | "lost";
  host?: string;
}

interface Report {
  from: string;
  to: string;
  as_of: string;
  days: Row[];
  totals: Row[];
  gaps: Gap[];
}

const periods = [
  ["7", "7 days"],
  ["30", "30 days"],
  ["90", "90 days"],
  ["366", "1 year"],
] as const;

const reasons = {
  silent: "has not reported; the gap closes if it does",
  old_agent: "does not add up usage; upgrade it",
  lost: "has sums that were lost",
};

const maxGaps = 5;
const dayLength = 86_400_000; // ms
const minute = (time: string) => time.slice(0, 16).replace("T", " ");

const hours: Format = (n) => {
  if (n === undefined || n === null) return "?";
  if (n > 0 && n < 0.01) return "<0.01";
  return n < 100 ? n.toFixed(2) : count(n);
};

function Amounts({ used, reserved }: { used?: number; reserved?: number }) {
  if (!used && !reserved) return <span class="muted">{`${hours(used)} / ${hours(reserved)}`}</span>;
  return <UsageBar used={used} allocated={reserved} format={hours} />;
}

function devices(row: Row): string {
  const parts = Object.entries(row.reserved_device_hours ?? {}).map(([name, n]) => `${name}: ${hours(n)}`);
  return parts.join(", ") || (row.reserved_cpu_hours === undefined ? "?" : none);
}

function completeness({ gap, unmeasured_task_hours: unmeasured }: Row) {
  if (!gap) return <Status state="complete" tone="ok" />;
  return <Status state="gap" tone="warn" label={unmeasured ? `gap: ${hours(unmeasured)} task-hours` : "gap"} />;
}

/** borrowing formats an amount that release 0.2.0 did not count. */
function borrowing(row: Row, n: number | undefined, format = hours): string {
  if (n === undefined) return "?";
  return (row.borrowing_partial ? "≥ " : "") + format(n);
}

const columns: Column<Row>[] = [
  { title: "Team", cell: (r) => r.team },
  { title: "CPU-hours, used / reserved", kind: "usage", cell: (r) => <Amounts used={r.used_cpu_hours} reserved={r.reserved_cpu_hours} /> },
  {
    title: "GiB-hours, used / reserved",
    kind: "usage",
    cell: (r) => <Amounts used={r.used_mem_gib_hours} reserved={r.reserved_mem_gib_hours} />,
  },
  { title: "CPU-h borrowed", kind: "number", wide: true, cell: (r) => borrowing(r, r.borrowed_cpu_hours) },
  { title: "GiB-h borrowed", kind: "number", wide: true, cell: (r) => borrowing(r, r.borrowed_mem_gib_hours) },
  { title: "Preemptions", kind: "number", wide: true, cell: (r) => borrowing(r, r.preemptions, count) },
  { title: "CPU-h lost", kind: "number", wide: true, cell: (r) => borrowing(r, r.preempted_cpu_hours) },
  { title: "Device-hours", wide: true, cell: devices },
  { title: "Measurements", cell: completeness },
];

/** Usage shows what each team has reserved and used on each day. */
export function Usage() {
  const team = useTeam();
  const [chosen, choose] = useParam("days", "30");
  const days = periods.find(([value]) => value === chosen)?.[0] ?? "30";
  const params = { for_team: team, from: new Date(Date.now() - (Number(days) - 1) * dayLength).toISOString().slice(0, 10) };
  const [attempt, setAttempt] = useState(0);
  const answer = useAnswer(`${team} ${days} ${attempt}`, () => get<Report>("daily-usage", params));
  const { data, error } = answer.pending ? { data: undefined, error: undefined } : answer; // never another team's figures
  const actions = (
    <>
      <Choice label="Period" options={periods} value={days} onChange={choose} />
      <button type="button" onClick={() => setAttempt(attempt + 1)}>
        Refresh
      </button>
      <a class="button" href={keyedURL("daily-usage", { ...params, format: "csv" })} download>
        Download CSV
      </a>
    </>
  );
  const summary = `What each team has reserved, really used and borrowed, by day (UTC)${data ? `, up to ${minute(data.as_of)}` : ""}.`;
  return (
    <Page title="Usage" summary={summary} actions={actions}>
      {error !== undefined && <Empty title="Can't show the usage">{messageOf(error)}</Empty>}
      {error === undefined && (data ? <Tables report={data} /> : <Loading what="usage" />)}
    </Page>
  );
}

function Tables({ report }: { report: Report }) {
  if (report.days.length === 0) {
    return (
      <Empty title="No usage is recorded in these days" command="mezzo run --help">
        A team appears here when it has run something.
      </Empty>
    );
  }
  return (
    <>
      {report.gaps.length > 0 && (
        <Notice title="Measurements are missing, so some amounts may be higher">
          {report.gaps.slice(-maxGaps).map((gap, i) => (
            <div key={i}>
              From {minute(gap.from)} to {minute(gap.to)}: {gap.host ? `the agent on ${gap.host}` : "an agent"} {reasons[gap.reason]}.
            </div>
          ))}
          {report.gaps.length > maxGaps && <div>There are earlier gaps too.</div>}
        </Notice>
      )}
      <Section title={`From ${report.from} to ${report.to}`}>
        <Table label="totals" columns={columns} rows={report.totals} rowKey={(r) => r.team} />
      </Section>
      <Section title="By day">
        <LocalTable
          label="days"
          columns={[{ title: "Day", cell: (r: Row) => r.day }, ...columns]}
          rows={report.days.toSorted((a, b) => (b.day ?? "").localeCompare(a.day ?? ""))}
          rowKey={(r) => `${r.day} ${r.team}`}
          text={(r) => `${r.day} ${r.team}`}
          empty={null}
        />
      </Section>
    </>
  );
}
