import "./frameworks.css";
import { useLive } from "../api/live";
import type { Explanation as Answer, Holder, Reason } from "../api/types";
import { type Column, Command, Loaded, Prose, Table } from "../components";
import { count, plural, shell } from "../lib/format";
import { linkTo, to } from "../lib/router";

const holderColumns: Column<Holder>[] = [
  { title: "Frameworks on the full agents", cell: (h) => h.name },
  { title: "Agents", kind: "number", cell: (h) => count(h.agents) },
  { title: "Tasks", kind: "number", cell: (h) => count(h.tasks) },
  { title: "Unanswered offers", kind: "number", cell: (h) => count(h.offers) },
];

/** Explanation says why a framework gets no more offers, as `mezzo frameworks explain` does. brief leaves out what it waits for. */
export function Explanation({ framework, brief }: { framework: string; brief?: boolean }) {
  const live = useLive<Answer>("views/explain", { id: framework });
  return (
    <Loaded live={live} what="explanation">
      {({ summary, waiting, standings, holders }) => (
        <div class="stack">
          <div class="explanation card stack">
            {waiting && !brief && (
              <p>
                <strong>
                  <Prose text={waiting} />
                </strong>
              </p>
            )}
            <p>
              <Prose text={summary} />
            </p>
            {standings.map(({ role, summary, reasons }) => (
              <div key={role} class="stack">
                <p>
                  <Prose text={summary} /> <a href={to.role(role)}>Open the role</a>
                </p>
                <ul>
                  {reasons.map((reason, i) => (
                    <Why key={i} reason={reason} />
                  ))}
                </ul>
              </div>
            ))}
            <Command text={shell("mezzo", "frameworks", "explain", framework)} />
          </div>
          {holders.length > 0 && (
            <Table
              label="frameworks on the full agents"
              columns={holderColumns}
              rows={holders}
              rowKey={(h) => h.framework ?? h.name}
              rowHref={(h) => h.framework && to.framework(h.framework)}
            />
          )}
        </div>
      )}
    </Loaded>
  );
}

function Why({ reason }: { reason: Reason }) {
  return (
    <li>
      <span class="muted">{plural(reason.agents, "agent")}</span>
      <div>
        <p>
          <strong>{reason.why}</strong>
          {reason.detail && ": "}
          <Prose text={reason.detail} />
          {reason.example && (
            <>
              {" "}
              ({reason.agents > 1 && "for example "}
              <a href={linkTo(reason.example)}>{reason.example.name}</a>)
            </>
          )}
        </p>
        {reason.advice && (
          <p class="muted">
            <Prose text={reason.advice} />
          </p>
        )}
      </div>
    </li>
  );
}
