import { RollbackAction } from "../actions/ServiceActions";
import { useLive } from "../api/live";
import type { ServiceEvent, Version } from "../api/services";
import { Age, Loaded, Section, Status, Timeline } from "../components";
import { useParam } from "../lib/router";
import { visible } from "../logs/ansi";
import { Differences } from "./Differences";
import { commitText } from "./Releases";
import type { Subject } from "./subject";

/** Versions lists the kept versions, each with its differences from the one that ran before it, or from one that the user chooses. */
export function Versions({ subject }: { subject: Subject }) {
  const [chosen, setChosen] = useParam("against");
  const against = subject.versions.some((version) => String(version.number) === chosen) ? chosen : "";
  const live = useLive<{ versions: Version[] }>("services/versions", { ...subject.scope, against });
  const changes = useLive<{ events: ServiceEvent[] }>("services/events", { ...subject.scope, kind: "change", last: 20 }).data?.events ?? [];
  return (
    <div class="stack">
      <label class="check">
        Compare each with
        <select value={against} onChange={(event) => setChosen(event.currentTarget.value)}>
          <option value="">the one that ran before it</option>
          {subject.versions.map((version) => (
            <option key={version.number} value={version.number}>
              {titleOf(subject, version)}
            </option>
          ))}
        </select>
      </label>
      <Loaded live={live} what="releases">
        {({ versions }) =>
          versions.map((version) => (
            <VersionCard key={version.number} subject={subject} version={version} base={versions.find((v) => v.number === version.base)} />
          ))
        }
      </Loaded>
      {changes.length > 0 && (
        <Section title="Changes">
          <Timeline items={changes.map((e) => ({ key: e.id, at: e.time, tone: "idle", title: `${e.message} by ${e.user}` }))} />
        </Section>
      )}
    </div>
  );
}

/** isRestart is true for all versions of a release but the first, because only a restart repeats a release. */
const isRestart = ({ versions }: Subject, { number, release }: Version) =>
  versions.some((older) => older.number < number && older.release === release);

/** titleOf names a version by its release. The version's own number is internal. */
function titleOf(subject: Subject, version: Version) {
  if (!version.release) return "Unknown release";
  return `Release ${version.release}${isRestart(subject, version) ? ", restarted" : ""}`;
}

/** comparison names the version with which a card compares its own. */
function comparison(subject: Subject, version: Version, base?: Version) {
  if (!base) return "No release that ran before it is kept.";
  const name = titleOf(subject, base).toLowerCase();
  return version.differences ? `Compared with ${name}:` : `There are no differences from ${name}.`;
}

function VersionCard({ subject, version, base }: { subject: Subject; version: Version; base?: Version }) {
  const { rollout } = subject.service;
  const failed = rollout?.version === version.number && (rollout.outcome === "rolled_back" || rollout.outcome === "failed");
  const mayReturn = version.release && !version.current && !failed && !version.failed && !isRestart(subject, version);
  return (
    <section class="version card stack" aria-label={titleOf(subject, version)}>
      <div class="toolbar">
        <h2>{titleOf(subject, version)}</h2>
        {version.current && <Status state="active" label="current" />}
        {failed ? <Status state={rollout.outcome} /> : version.failed && <Status state="failed" />}
        {version.undone && <Status state="undone" />}
        <span class="muted">
          <Age at={version.created} ago /> by {version.user}
          {version.source?.commit && `, commit ${commitText(version.source)}`}
          {version.rolled_back && (
            <>
              ; rolled back to <Age at={version.rolled_back} ago /> by {version.rolled_back_by}
            </>
          )}
        </span>
        <span class="end">{mayReturn && <RollbackAction subject={subject} release={version.release} />}</span>
      </div>
      {base !== version && <p class="muted">{comparison(subject, version, base)}</p>}
      {version.differences && <Differences differences={version.differences} />}
      <details>
        <summary class="muted">The whole description</summary>
        <pre>{visible(JSON.stringify(version.spec, null, 2))}</pre>
      </details>
    </section>
  );
}
