import { forTeam } from "../actions/commands";
import { useLive } from "../api/live";
import type { Catalogue, Snapshot } from "../api/services";
import type { Volume, VolumeProtection } from "../api/types";
import { Age, type Column, Empty, Loaded, Notice, Prose, Section, Status, Table, type Tone } from "../components";
import { bytes, capital, count, none, shell } from "../lib/format";

const protections: Record<VolumeProtection, [Tone, string]> = {
  protected: ["ok", "protected"],
  pending: ["busy", "pending"],
  saved: ["ok", "saved"],
  off: ["idle", "off"],
  no_machine: ["warn", "no second machine"],
  no_space: ["bad", "no disk space"],
  no_freezer: ["bad", "no freezer"],
  overdue: ["bad", "overdue"],
  own_machine: ["bad", "only on its own machine"],
  at_risk: ["bad", "at risk"],
  unknown: ["warn", "unknown"],
};

const protectionOf = (v: Volume): [Tone, string] => protections[v.protection] ?? protections.unknown;

/** Protection shows whether a volume would survive its machine, and the age of its last good snapshot. */
export function Protection({ volume }: { volume: Volume }) {
  if (volume.copy) return <>{none}</>;
  // The snapshot of a lost volume is no good news: its newer data is out of reach.
  const lost = volume.state === "lost" && protectionOf(volume)[0] === "ok";
  const [tone, label]: [Tone, string] = lost ? ["bad", "machine lost; snapshot"] : protectionOf(volume);
  return (
    <>
      <Status state={volume.protection} tone={tone} label={label} />
      {volume.snapshot && [" ", <Age at={volume.snapshot} ago />]}
    </>
  );
}

/** ProtectionNotices explains what is wrong with a volume's snapshots. */
export function ProtectionNotices({ volume }: { volume: Volume }) {
  const [tone, label] = protectionOf(volume);
  const newer = volume.old_copies?.find((old) => old.newer);
  return (
    <>
      {newer && (
        <Notice tone="bad" title={`${newer.host} has returned with newer data`}>
          Its copy {newer.name} has writes that this volume lacks. Save what you need with{" "}
          <code>{shell("mezzo", "volumes", "export", newer.host, newer.name, "copy.tar.gz", `--team=${volume.team}`)}</code>, and then
          remove the copy with <code>{shell("mezzo", "volumes", "rm", newer.host, newer.name, `--team=${volume.team}`)}</code>.
        </Notice>
      )}
      {volume.advice && (tone === "bad" || tone === "warn" || volume.protection === "saved") && (
        <Notice tone={tone === "bad" ? tone : "warn"} title={capital(label)}>
          <Prose text={forTeam(volume.advice, volume.team)} />
        </Notice>
      )}
      {volume.error && !volume.advice?.includes(volume.error) && (
        <Notice title="The last error">
          <Prose text={forTeam(volume.error, volume.team)} />
        </Notice>
      )}
    </>
  );
}

/** stateOf shows a snapshot as good only if a restore could use it after the loss of the volume's machine. */
function stateOf(s: Snapshot) {
  if (s.state !== "good") return <Status state={s.state} tone={s.state === "damaged" ? "bad" : "warn"} />;
  if (s.unreachable) return <Status state="unreachable" />;
  return s.same_machine ? <Status state="near" tone="warn" label="on its own machine" /> : <Status state="good" tone="ok" />;
}

const snapshotColumns: Column<Snapshot>[] = [
  { title: "Taken", cell: (s) => <Age at={s.time} ago /> },
  { title: "State", cell: stateOf },
  { title: "Size", kind: "number", cell: (s) => bytes(s.bytes) },
  { title: "Pause", kind: "number", wide: true, cell: (s) => (s.pause ? `${count(Math.ceil(s.pause / 1e6))} ms` : none) },
  { title: "Where", cell: (s) => s.where },
  { title: "ID", wide: true, cell: (s) => <code>{s.id.slice(0, 12)}</code> },
  {
    title: "Note",
    kind: "text",
    wide: true,
    cell: (s) => s.error ?? (s.former ? "of an earlier volume with this name" : s.manual ? "taken by hand; kept until it is removed" : ""),
  },
];

/** Snapshots lists the snapshots of a volume, the newest first. */
export function Snapshots({ volume }: { volume: Volume }) {
  const live = useLive<Catalogue>("services/snapshots", { team: volume.team, volume: volume.name });
  return (
    <Section title="Snapshots">
      <Loaded live={live} what="snapshots">
        {({ volumes }) =>
          volumes?.[0]?.snapshots?.length ? (
            <Table label="snapshots" columns={snapshotColumns} rows={volumes[0].snapshots} rowKey={(s) => `${s.where} ${s.id}`} />
          ) : (
            <Empty title="No snapshot exists" command={shell("mezzo", "volumes", "snapshot", volume.name, `--team=${volume.team}`)}>
              A snapshot copies the data to a bucket or to another machine, while the service runs.
            </Empty>
          )
        }
      </Loaded>
    </Section>
  );
}
