import { useLive } from "../api/live";
import type { Run } from "../api/services";
import { Age, type Column, Empty, Loaded, Section, Status, Table } from "../components";
import { useNow } from "../lib/clock";
import { duration, none, unix } from "../lib/format";
import { to } from "../lib/router";
import type { Subject } from "./subject";

/** Runs lists the kept runs of a job. Each row leads to its output. */
export function Runs({ subject: { scope, project, readable } }: { subject: Subject }) {
  const live = useLive<{ runs: Run[] }>("services/runs", scope);
  const link = (run: Run) =>
    readable && run.tasks?.length ? `${to.job(project.team, scope.project, scope.service, "logs")}?run=${run.number}` : undefined;
  return (
    <Section title="Runs">
      <Loaded live={live} what="runs">
        {({ runs }) =>
          runs.length ? (
            <Table label="runs" rows={runs} columns={columns} rowKey={(run) => String(run.number)} rowHref={link} />
          ) : (
            <Empty title="This job has not run yet" />
          )
        }
      </Loaded>
    </Section>
  );
}

const columns: Column<Run>[] = [
  { title: "Run", cell: (run) => `Run ${run.number}` },
  { title: "Outcome", cell: (run) => <Status state={run.outcome} /> },
  { title: "Started", kind: "number", cell: (run) => <Age at={run.started ?? run.scheduled} ago /> },
  { title: "Took", kind: "number", cell: (run) => <Took run={run} /> },
  {
    title: "Tasks",
    wide: true,
    cell: (run) => [run.succeeded && `${run.succeeded} succeeded`, run.failed && `${run.failed} failed`].filter(Boolean).join(", "),
  },
  { title: "Message", kind: "text", wide: true, cell: (run) => run.message },
];

function Took({ run }: { run: Run }) {
  const now = useNow();
  const started = unix(run.started);
  return <>{started ? duration((unix(run.ended) ?? now) - started) : none}</>;
}
