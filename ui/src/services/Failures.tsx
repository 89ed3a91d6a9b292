import { useEffect, useState } from "preact/hooks";
import { useAnswer } from "../api/answer";
import { get } from "../api/http";
import type { Failure } from "../api/services";
import { Age, Prose, Section } from "../components";
import { to } from "../lib/router";
import { Lines } from "../logs/Lines";
import "../logs/logs.css";
import type { Subject } from "./subject";

/** Milliseconds between two requests while the output of the latest failure is missing. */
const retry = 3000;

/** Failures shows the last failures of a service with their last lines, which the masters keep also when a machine is lost. */
export function Failures({ subject: { scope, service }, slot }: { subject: Subject; slot: string }) {
  const [tries, setTries] = useState(0);
  const key = JSON.stringify([scope, service.restarts, service.state, tries]);
  const all = useAnswer(key, () => get<{ failures: Failure[] }>("services/failures", { ...scope })).data?.failures;
  useEffect(() => {
    if (all?.[0]?.no_output !== "missing") return;
    const timer = setTimeout(() => setTries((n) => n + 1), retry);
    return () => clearTimeout(timer);
  }, [all]);
  const failures = all?.filter((failure) => !slot || String(failure.slot) === slot);
  if (!failures?.length) return null;
  return (
    <Section title="Last failures">
      <div class="stack">
        {failures.map((failure, i) => (
          <details key={failure.id} open={i === 0}>
            <summary>
              {service.name}.{failure.slot}, <Age at={failure.time} ago />: <Prose text={failure.message ?? ""} />
            </summary>
            <Output failure={failure} />
          </details>
        ))}
      </div>
    </Section>
  );
}

function Output({ failure }: { failure: Failure }) {
  const lines = (failure.output ?? []).map((line, id) => ({ ...line, id, order: id, source: "" }));
  const why = {
    empty: "There was no output.",
    missing: `${failure.host} has not delivered its output.`,
    forbidden: "You may not read its output.",
  };
  return (
    <div class="log card log-short">
      <Lines lines={lines} />
      <p class="log-note muted">
        {failure.no_output ? (
          why[failure.no_output]
        ) : (
          <a href={to.task(failure.framework_id ?? "", failure.task ?? "", "logs")}>The whole log, if its machine still has it</a>
        )}
      </p>
    </div>
  );
}
