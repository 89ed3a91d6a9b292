import { useLive } from "../api/live";
import type { List, Master } from "../api/types";
import { Age, type Column, Command, Loaded, Notice, Page, Prose, Table } from "../components";
import { bytes, count, none } from "../lib/format";
import { type SectionProps, to } from "../lib/router";
import { MasterPage, MasterStatus, tolerance } from "./MasterPage";

const columns: Column<Master>[] = [
  { title: "Address", cell: (m) => m.address },
  { title: "State", cell: (m) => <MasterStatus master={m} /> },
  { title: "Elected", cell: (m) => <Age at={m.elected} ago /> },
  { title: "Version", wide: true, cell: (m) => m.version ?? none },
  { title: "Log position", kind: "number", wide: true, cell: (m) => count(m.position) },
  { title: "Log on disk", kind: "number", wide: true, cell: (m) => bytes(m.disk_bytes) },
];

export function Masters({ path: [address] }: SectionProps) {
  const live = useLive<List<Master>>("views/masters");
  return (
    <Loaded live={live} what="masters" page>
      {({ items }) => (address ? <MasterPage address={address} all={items} /> : <MasterList all={items} />)}
    </Loaded>
  );
}

function MasterList({ all }: { all: Master[] }) {
  return (
    <Page title="Masters" summary={tolerance(all)}>
      {all.map(
        (m) =>
          m.problem && (
            <Notice key={m.address} tone="bad" title={m.address}>
              <Prose text={m.problem} />
            </Notice>
          ),
      )}
      <Table label="masters" columns={columns} rows={all} rowKey={(m) => m.address} rowHref={(m) => to.master(m.address)} />
      <div class="toolbar">
        <span class="muted">An operator sees more about the replicated log with:</span>
        <Command text="mezzo admin replog status" />
      </div>
    </Page>
  );
}
