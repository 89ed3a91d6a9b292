import type { Service } from "../api/services";
import { Status, type Tone, toneOf } from "../components";
import { count } from "../lib/format";

/** troubleOf names what is wrong with a service whose state looks good. */
function troubleOf({ state, not_listening, last_outcome }: Service): string | undefined {
  if (state === "healthy" && not_listening) return "not listening";
  return state === "scheduled" && last_outcome === "failed" ? "last run failed" : undefined;
}

export const toneOfService = (service: Service): Tone => (troubleOf(service) ? "warn" : toneOf(service.state));

/** urgency sorts the services in trouble first. */
export const urgency = (service: Service) => ["bad", "warn"].indexOf(toneOfService(service)) >>> 0;

export function ServiceStatus({ service }: { service: Service }) {
  return <Status state={service.state} tone={toneOfService(service)} label={troubleOf(service)} />;
}

export function ServiceName({ service, note }: { service: Service; note?: string }) {
  return (
    <>
      {service.name}
      {note && (
        <span class="row-note" title={note}>
          {note}
        </span>
      )}
    </>
  );
}

/** readyText returns "2 of 3". During an update, more tasks may be ready than are wanted. */
export const readyText = ({ ready, desired }: Service) =>
  `${count(Math.min(ready, desired))} of ${count(desired)}${ready > desired ? ` (+${count(ready - desired)})` : ""}`;
