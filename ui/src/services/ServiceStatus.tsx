import type { ComponentChildren } from "preact";
import { forTeam } from "../actions/commands";
import type { Service } from "../api/services";
import { Age, Notice, Prose, RowNote, Status, type Tone, toneOf } from "../components";
import { count } from "../lib/format";

/** troubleOf names what is wrong with a service whose state does not say it. */
export function troubleOf({ state, not_listening, ready, desired, last_outcome, overdue }: Service): string | undefined {
  if (overdue) return "overdue";
  if (state === "degraded" && not_listening && ready >= desired) return "not listening";
  return state === "scheduled" && last_outcome === "failed" ? "last run failed" : undefined;
}

export function toneOfService(service: Service): Tone {
  if (service.overdue) return "bad";
  return troubleOf(service) ? "warn" : toneOf(service.state);
}

/** urgency sorts the services that are down first, and then the others in trouble. */
export const urgency = (service: Service) => (service.state === "down" ? -1 : ["bad", "warn"].indexOf(toneOfService(service)) >>> 0);

type OutageProps = { team: string; name: string; service: Service; children?: ComponentChildren };

/** OutageNotice shows why a service is down, and the next step. Unlike a note in a table, it is never cut off. */
export function OutageNotice({ team, name, service: { outage }, children }: OutageProps) {
  if (!outage) return null;
  return (
    <Notice tone="bad" title={`${name} is down`}>
      <Prose text={forTeam(`Cause: ${outage.cause}. Next: ${outage.next}.`, team)} /> It went down <Age at={outage.since} ago />.{children}
    </Notice>
  );
}

/** The outages that a list explains above its table. */
export const maxOutageNotices = 3;

export function ServiceStatus({ service }: { service: Service }) {
  return <Status state={service.state} tone={toneOfService(service)} label={troubleOf(service)} />;
}

export function ServiceName({ service, note }: { service: Service; note?: string }) {
  return (
    <>
      {service.name}
      <RowNote text={note} />
    </>
  );
}

/** readyText returns "2 of 3". During an update, more tasks may be ready than are wanted. */
export const readyText = ({ ready, desired }: Service) =>
  `${count(Math.min(ready, desired))} of ${count(desired)}${ready > desired ? ` (+${count(ready - desired)})` : ""}`;
