import { forTeam } from "../actions/commands";
import { ReleaseRollbackAction } from "../actions/ServiceActions";
import { useLive } from "../api/live";
import type { Project, Release, Source } from "../api/services";
import { Age, type Column, Notice, Prose, Section, Status, Table } from "../components";
import { none } from "../lib/format";

/** commitText returns a text such as "1b8004f+changes", as the commands print it. */
export const commitText = (source?: Source) => source?.commit && `${source.commit.slice(0, 7)}${source.dirty ? "+changes" : ""}`;

/** FailedRelease says why the newest release has failed, what runs now, and what to do. */
export function FailedRelease({ project }: { project: Project }) {
  const release = project.failed_release;
  const failure = release?.failure;
  if (!release || !failure) return null;
  return (
    <Notice tone={release.current ? "bad" : "warn"} title={`Release ${release.number} has failed because of ${failure.service}`}>
      <p>
        <Prose text={failure.cause} />
      </p>
      {failure.stays && (
        <p>
          <Prose text={forTeam(`It is not rolled back automatically: ${failure.stays}.`, project.team)} />
        </p>
      )}
      <p>Now: {failure.running}.</p>
      <p>
        <Prose text={`Next: ${forTeam(failure.next ?? "", project.team)}.`} />
      </p>
    </Notice>
  );
}

/** isGood reports whether a release has succeeded, and nobody has undone any part of it. */
const isGood = (release: Release) => release.outcome === "succeeded" && !release.undone && !release.undone_services;

function ReleaseState({ release }: { release: Release }) {
  if (release.outcome === "rolled_back") return <Status state="failed" label="failed, rolled back" />;
  if (release.undone) return <Status state="undone" />;
  if (release.undone_services) return <Status state="undone" label={`undone for ${release.undone_services.join(", ")}`} />;
  return <Status state={release.outcome} />;
}

/** Releases lists the kept releases of a project. It offers to go back only to the good ones. */
export function Releases({ project }: { project: Project }) {
  const rows = useLive<{ releases: Release[] }>("services/releases", { team: project.team, project: project.name }).data?.releases;
  if (!rows?.length) return null;
  const columns: Column<Release>[] = [
    { title: "Release", cell: (release) => `${release.number}${release.current ? " (current)" : ""}` },
    { title: "State", cell: (release) => <ReleaseState release={release} /> },
    {
      title: "By",
      cell: (release) => (
        <>
          {release.user}
          <span class="row-note">
            <Age at={release.created} ago />
            {release.rolled_back_by && `; ${release.rolled_back_by} rolled back to it`}
          </span>
        </>
      ),
    },
    { title: "Commit", wide: true, cell: ({ source }) => commitText(source) || none },
    {
      title: "Changed",
      wide: true,
      cell: ({ changed, more_changed }) => (changed ? `${changed.join(", ")}${more_changed ? ` and ${more_changed} more` : ""}` : none),
    },
    {
      title: "Action",
      cell: (release) => isGood(release) && !release.current && <ReleaseRollbackAction project={project} release={release.number} />,
    },
  ];
  return (
    <Section title="Releases">
      <Table label="releases" rows={rows} columns={columns} rowKey={(release) => String(release.number)} />
    </Section>
  );
}
