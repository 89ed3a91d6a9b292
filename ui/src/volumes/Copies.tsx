import type { OldCopy, Volume, VolumeClaim, VolumeData } from "../api/types";
import { type Column, Notice, Section, Status, Table } from "../components";
import { bytes, dateTime, none, plural, shell } from "../lib/format";
import { to } from "../lib/router";

/** dataText says which data a volume or a copy has, if that is known. */
export const dataText = (data?: VolumeData) => data?.id && `${data.id}, generation ${data.generation ?? 0}`;

/** copyNote summarizes the copies of a volume, or the item that is only a copy. */
export function copyNote({ copy, old_copies }: Volume) {
  if (copy) return copy.expires ? `kept until ${dateTime(copy.expires)}` : "no service gets it";
  return old_copies ? plural(old_copies.length, "old copy", "old copies") : "";
}

export const secondCopy = (v: Volume) => v.old_copies?.find((old) => old.kind === "unclaimed");

/** CopyNotice says what to do with an item that is only a copy, or with a volume's second copy. */
export function CopyNotice({ volume }: { volume: Volume }) {
  const old = volume.copy ?? secondCopy(volume);
  if (!old) return null;
  const command = (...words: string[]) => <code>{shell("mezzo", "volumes", ...words, `--team=${volume.team}`)}</code>;
  if (old.kind === "deleted") {
    return (
      <Notice title="This volume is deleted">
        Until {dateTime(old.expires)}, {command("undelete", old.name)} brings it back. {command("purge", old.name)} frees its disk space
        now.
      </Notice>
    );
  }
  return (
    <Notice title={volume.copy ? "No service gets this copy" : `${old.host} has a second copy`}>
      It may have writes that exist nowhere else. Save it with {command("export", old.host, old.name, "copy.tar.gz")}, or remove it with{" "}
      {command("rm", old.host, old.name)}.
    </Notice>
  );
}

function noteOf(old: OldCopy) {
  if (old.newer) return <Status state="newer" tone="bad" label="newer data" />;
  if (old.kind === "unclaimed") return <Status state="second" tone="warn" label="second copy" />;
  return old.kind === "deleted" && `deleted; kept until ${dateTime(old.expires)}`;
}

const copyColumns: Column<OldCopy>[] = [
  { title: "Name", cell: (old) => old.name },
  { title: "Agent", cell: (old) => <a href={to.agent(old.agent)}>{old.host}</a> },
  { title: "Size", kind: "number", cell: (old) => (old.bytes ? bytes(old.bytes) : none) },
  { title: "Set aside", cell: (old) => (old.set_aside ? dateTime(old.set_aside) : none) },
  { title: "Note", kind: "text", cell: noteOf },
];

/** OldCopies lists the copies of a volume that no service gets. */
export function OldCopies({ volume }: { volume: Volume }) {
  if (!volume.old_copies) return null;
  return (
    <Section title="Old copies" aside="they use disk space until you remove them">
      <Table label="old copies" columns={copyColumns} rows={volume.old_copies} rowKey={(old) => `${old.agent} ${old.name}`} />
    </Section>
  );
}

const claimColumns: Column<VolumeClaim>[] = [
  { title: "Service", cell: (c) => `${c.project}/${c.service}` },
  { title: "For", cell: (c) => (c.machine ? "its machine" : c.replica ? `replica ${c.replica}` : "all replicas") },
  { title: "Mount point", kind: "text", cell: (c) => c.target },
  { title: "Access", cell: (c) => `${c.writes ? "writes" : "reads"}${c.down ? ", once it is up again" : ""}` },
];

/** Claims lists the mounts that get the data of a volume. */
export function Claims({ volume }: { volume: Volume }) {
  if (!volume.claims) return null;
  return (
    <Section title="Claims">
      <Table label="claims" columns={claimColumns} rows={volume.claims} rowKey={(c) => `${c.project}/${c.service} ${c.target}`} />
    </Section>
  );
}
