import type { Service } from "../api/services";
import { Status, type Tone, toneOf } from "../components";
import { count } from "../lib/format";

export const toneOfService = ({ state, not_listening }: Service): Tone => (not_listening && state === "healthy" ? "warn" : toneOf(state));

export function ServiceStatus({ service }: { service: Service }) {
  const label = service.not_listening && service.state === "healthy" ? "not listening" : undefined;
  return <Status state={service.state} tone={toneOfService(service)} label={label} />;
}

/** readyText returns "2 of 3". During an update, more tasks may be ready than are wanted. */
export const readyText = ({ ready, desired }: Service) =>
  `${count(Math.min(ready, desired))} of ${count(desired)}${ready > desired ? ` (+${count(ready - desired)})` : ""}`;
