import { forTeam } from "../actions/commands";
import { useLive } from "../api/live";
import type { Attention as Answer, Problem, ProblemKind } from "../api/types";
import { Age, Empty, Loaded, Prose, Section } from "../components";
import { count, unix } from "../lib/format";
import { linkTo, useParam } from "../lib/router";

/** How many problems the list has until the user asks for all. */
const few = 6;
/** The kinds whose cause is usually in the log of the task or service. */
const logged: ProblemKind[] = ["crash_loop", "down", "failed", "memory_kill", "service", "unhealthy"];

/** Attention lists the problems of the cluster. idle means that nothing has run on it yet. */
export function Attention({ idle }: { idle?: boolean }) {
  const [expanded, setExpanded] = useParam("problems");
  const live = useLive<Answer>("views/attention", { limit: expanded ? 50 : few }, true);
  const total = Object.values(live.data?.kinds ?? {}).reduce((a, b) => a + b, 0);
  const toggle = total > few && (
    <button type="button" class="quiet" onClick={() => setExpanded(expanded ? "" : "all")}>
      {expanded ? "Show fewer" : `Show all ${count(total)}`}
    </button>
  );
  return (
    <Section title="Needs attention" aside={toggle}>
      <Loaded live={live} what="problems">
        {(answer) => {
          const problems = steady(answer.problems);
          if (problems.length === 0) return <Calm idle={idle} />;
          return (
            <ul class="problems card">
              {(expanded ? problems : sample(problems)).map((problem) => (
                <Row key={`${problem.kind} ${problem.title} ${problem.target.team}`} problem={problem} />
              ))}
              {expanded && total > problems.length && <li class="muted">This list has the newest 50 problems of each kind.</li>}
            </ul>
          );
        }}
      </Loaded>
    </Section>
  );
}

/** steady sorts the problems of each kind by age and title. By their measurements, slow agents would swap places each second. */
function steady(problems: Problem[]): Problem[] {
  const kinds = problems.map((problem) => problem.kind);
  const since = (problem: Problem) => unix(problem.since) ?? 0;
  return problems.toSorted(
    (a, b) => kinds.indexOf(a.kind) - kinds.indexOf(b.kind) || since(b) - since(a) || a.title.localeCompare(b.title),
  );
}

/** sample returns a few problems, of as many kinds as possible: twenty sick agents must not hide a crash loop. Outages go first. */
function sample(problems: Problem[]): Problem[] {
  const place = (problem: Problem) => problems.indexOf(problem) - problems.findIndex((p) => p.kind === problem.kind);
  const rank = (problem: Problem) => (problem.kind === "down" ? -1 : place(problem));
  const chosen = problems.toSorted((a, b) => rank(a) - rank(b)).slice(0, few);
  return problems.filter((problem) => chosen.includes(problem));
}

function Row({ problem }: { problem: Problem }) {
  const { target, cause } = problem;
  return (
    <li>
      <span class={`status tone-${problem.critical ? "bad" : "warn"}`}>
        <span>
          <a href={linkTo(target)} data-row>
            {problem.title}
          </a>
          {problem.count > 1 && problem.kind !== "crash_loop" && <span class="muted"> ({count(problem.count)} tasks)</span>}
        </span>
      </span>
      <span class="muted why">
        {problem.detail && <Prose text={forTeam(problem.detail, target.team)} />}
        {problem.next && <Prose text={`. Next: ${forTeam(problem.next, target.team)}.`} />}
      </span>
      <span class="more">
        {cause && <a href={linkTo(cause)}>{cause.name}</a>}
        {target.may_read_files && logged.includes(problem.kind) && (
          <a href={linkTo(target, "logs")} aria-label={`Log of ${target.name}`}>
            Log
          </a>
        )}
        <span class="muted">{problem.since && <Age at={problem.since} />}</span>
      </span>
    </li>
  );
}

function Calm({ idle }: { idle?: boolean }) {
  if (idle) {
    return (
      <Empty title="The cluster is ready, and nothing runs yet" command="mezzo run busybox:1.36 echo hello">
        Run a first task, or deploy a Compose file with <code>mezzo up</code>. It appears here at once.
      </Empty>
    );
  }
  return (
    <p class="calm card">
      <span class="status tone-ok">Nothing needs attention.</span>
    </p>
  );
}
