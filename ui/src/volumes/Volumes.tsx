import { useLive } from "../api/live";
import type { List, Volume } from "../api/types";
import { Age, type Column, Empty, Facts, LiveTable, Loaded, Notice, Page, Prose, Section, Status } from "../components";
import { bytes, none } from "../lib/format";
import { href, linkTo, type SectionProps, to } from "../lib/router";
import { useTeam } from "../lib/team";
import { Claims, CopyNotice, copyNote, dataText, OldCopies, secondCopy } from "./Copies";
import { Protection, ProtectionNotices, Snapshots } from "./Snapshots";

const agentOf = (v: Volume) => (v.agent ? <a href={to.agent(v.agent)}>{v.host || v.agent}</a> : <span class="muted">not placed yet</span>);
const usersOf = (v: Volume) => v.used_by.map((user, i) => [i > 0 && ", ", <a href={linkTo(user)}>{user.name}</a>]);
const sizeOf = (v: Volume) => (v.size_bytes ? `${bytes(v.size_bytes)} reserved` : bytes(v.used_bytes));

function noteOf(v: Volume) {
  if (v.old_copies?.some((old) => old.newer)) return <Status state="newer" tone="bad" label="an old copy has newer data" />;
  if (secondCopy(v)) return <Status state="second" tone="warn" label="it has a second copy" />;
  return <Prose text={v.activity ?? v.error ?? copyNote(v)} />;
}

const columns: Column<Volume>[] = [
  { title: "Name", sort: "name", cell: (v) => v.name },
  { title: "State", sort: "state", cell: (v) => <Status state={v.state} /> },
  { title: "Snapshot", cell: (v) => <Protection volume={v} /> },
  { title: "Size", kind: "number", sort: "-size", cell: sizeOf },
  { title: "Project", wide: true, cell: (v) => v.project ?? none },
  { title: "Agent", sort: "host", cell: agentOf },
  { title: "Owner", sort: "role", wide: true, cell: (v) => v.team ?? `${v.principal ?? "anonymous"} in ${v.role}` },
  { title: "Used by", wide: true, cell: usersOf },
  { title: "Note", kind: "text", wide: true, cell: noteOf },
];

/** briefColumns suit the volumes of one project. */
export const briefColumns: Column<Volume>[] = [
  ...columns.filter(({ title }) => ["Name", "Snapshot", "Size"].includes(title)),
  { title: "Agent", wide: true, cell: agentOf },
];

export function Volumes({ path: [id] }: SectionProps) {
  const team = useTeam();
  if (id) return <VolumePage id={id} />;
  return (
    <Page title="Volumes">
      <LiveTable
        path="views/volumes"
        params={{ team }}
        label="volumes"
        columns={columns}
        sort="name"
        rowKey={(v) => v.id}
        rowHref={(v) => to.volume(v.id)}
        empty={
          <Empty title="No volume exists" command="mezzo volumes --help">
            A volume keeps data on an agent after its task has ended. Name one in a Compose file, or with <code>mezzo run</code>.
          </Empty>
        }
      />
    </Page>
  );
}

function VolumePage({ id }: { id: string }) {
  const live = useLive<List<Volume>>("views/volumes", { id });
  const crumbs: [string, string][] = [["Volumes", href(["volumes"])]];
  return (
    <Loaded live={live} what="volume" page>
      {({ items: [v] }) =>
        v ? (
          <Page title={v.name} crumbs={crumbs} status={<Status state={v.state} />}>
            {v.state === "lost" && (
              <Notice tone="bad" title="Its agent is unreachable or gone">
                Tasks that need the volume wait until the agent returns.{" "}
                {v.snapshot ? (
                  <Prose text="If the machine is lost, an admin brings them back from their last snapshots with `mezzo recover`." />
                ) : (
                  "The data is only on that machine."
                )}
              </Notice>
            )}
            {v.activity && <Notice tone="busy">{v.activity}</Notice>}
            {v.pinned && <Notice>It is pinned, so it stays on its agent in a drain.</Notice>}
            <CopyNotice volume={v} />
            <ProtectionNotices volume={v} />
            <Section title="Details">
              <Facts
                items={[
                  [
                    "Kind",
                    v.copy ? "copy of a volume" : v.project ? "volume of a project" : v.resource ? "persistent volume" : "volume of a run",
                  ],
                  ["Project", v.project && <a href={to.project(v.team ?? "", v.project)}>{v.project}</a>],
                  ["Former names", v.aliases?.join(", ")],
                  ["Directory", v.directory],
                  ["Agent", agentOf(v)],
                  ["Data", dataText(v.data)],
                  ["Writers", v.writers?.join(", ")],
                  ["Used by", v.used_by.length > 0 ? usersOf(v) : "nothing"],
                  [
                    "Size",
                    v.measured ? [sizeOf(v), ", measured ", <Age at={v.measured} ago />] : v.size_bytes ? sizeOf(v) : "not known yet",
                  ],
                  ["Snapshot", [<Protection volume={v} />, v.store && `, at ${v.store}`]],
                  ["Schedule", v.schedule],
                  [v.team ? "Team" : "Role", <a href={to.role(v.role)}>{v.role}</a>],
                  ["Principal", !v.team && v.principal],
                ]}
              />
            </Section>
            <Claims volume={v} />
            {!v.resource && !v.copy && <Snapshots volume={v} />}
            <OldCopies volume={v} />
          </Page>
        ) : (
          <Page title="Volume" crumbs={crumbs}>
            <Empty title="No such volume">It may be deleted, or you may lack the permission to see it.</Empty>
          </Page>
        )
      }
    </Loaded>
  );
}
