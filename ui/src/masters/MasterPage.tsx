import type { Master } from "../api/types";
import { Command, Empty, Facts, Notice, Page, Prose, Section, Status } from "../components";
import { bytes, count, dateTime, plural, shell } from "../lib/format";
import { href, to } from "../lib/router";

const meanings: Record<string, string> = {
  leader: "It makes all decisions, and writes them to the log.",
  follows: "It keeps a copy of the log, and can become the leader. It forwards the requests of browsers to the leader.",
  learns: "It copies the log, and does not vote yet.",
  empty: "It has no log yet, and waits for a copy.",
  unreachable: "The leader can't reach it. Check the machine, its network, and the master's log.",
  unknown: "Its state is not known, or you lack the permission view_flags.",
};

const works = (m: Master) => !!m.votes && !m.problem && (m.leads || m.state === "follows");

/** spare returns how many more voters may fail, or undefined if the user may not see the state of the log. */
function spare(all: Master[]): number | undefined {
  const quorum = all.find((m) => m.quorum)?.quorum;
  return quorum && all.filter(works).length - quorum;
}

/** tolerance says what the loss of a master means for the cluster as it is now. */
export function tolerance(all: Master[]): string {
  if (all.length === 1) {
    return "If the only master fails, tasks keep running, but no new ones start. A cluster with three masters survives the loss of one.";
  }
  const n = spare(all);
  if (n === undefined) return "One master leads. If it fails, the others elect a new leader, and tasks keep running.";
  if (n > 0) return `One master leads. The cluster survives the loss of ${plural(n, "master")}.`;
  return "The cluster needs all voters that still work. If one of them fails, tasks keep running, but no new ones start.";
}

export function MasterStatus({ master }: { master: Master }) {
  return <Status state={master.state} tone={master.state === "unknown" ? "idle" : undefined} />;
}

export function MasterPage({ address, all }: { address: string; all: Master[] }) {
  const crumbs: [string, string][] = [["Masters", href(["masters"])]];
  const m = all.find((other) => other.address === address);
  if (!m) {
    return (
      <Page title="Master" crumbs={crumbs}>
        <Empty title="No such master">It may have been removed from the cluster.</Empty>
      </Page>
    );
  }
  const leader = all.find((other) => other.leads);
  const behind = m.position && leader?.position ? leader.position - m.position : 0;
  const n = spare(all);
  const stoppable =
    n !== undefined && works(m) && (n > 0 ? "the other masters still form a quorum" : "no new tasks start until it is back");
  return (
    <Page title={m.address} crumbs={crumbs} status={<MasterStatus master={m} />} summary={meanings[m.state]}>
      {m.problem && (
        <Notice tone="bad" title="It has a problem">
          <Prose text={m.problem} />
          <p>{tolerance(all)}</p>
        </Notice>
      )}
      <Section title="Details">
        <Facts
          items={[
            ["Elected", m.elected && dateTime(m.elected)],
            ["Leader", leader && leader !== m && <a href={to.master(leader.address)}>{leader.address}</a>],
            ["Version", m.version],
            ["Votes", !!m.quorum && (m.votes ? `yes; a quorum is ${m.quorum} of ${all.filter((other) => other.votes).length}` : "no")],
            ["If it stops", stoppable],
            ["Log position", !!m.position && count(m.position) + (behind > 0 ? `, ${count(behind)} behind the leader` : "")],
            ["Log on disk", !!m.disk_bytes && bytes(m.disk_bytes)],
            ["ID in the log", m.member && <code>{m.member}</code>],
          ]}
        />
      </Section>
      {m.state === "unreachable" && (
        <div class="toolbar">
          <span class="muted">If its machine is lost for good, an admin adds another master, and then runs:</span>
          <Command text={shell("mezzo", "agents", "rm", m.address)} />
        </div>
      )}
    </Page>
  );
}
