import { useAnswer } from "../api/answer";
import { get } from "../api/http";
import type { ServiceEvent } from "../api/services";
import { Prose, Section, Timeline, type Tone } from "../components";
import { to } from "../lib/router";
import type { Subject } from "./subject";

/** Events shows the latest events of a service. It asks again when the service changes, because a stream would occupy a connection. */
export function Events({ subject: { scope, project, service } }: { subject: Subject }) {
  const tasks = service.tasks?.map((task) => [task.id, task.state, task.ready]);
  const key = JSON.stringify([scope, project.revision, project.blocked, service.state, service.rollout, service.next_run, tasks]);
  const events = useAnswer(key, () => get<{ events: ServiceEvent[] }>("services/events", { ...scope, last: 12 })).data?.events;
  if (!events?.length) return null;
  const textOf = ({ message, user }: ServiceEvent) => (user ? `${message} by ${user}` : message);
  const items = events.map((event) => ({
    key: event.id,
    at: event.time,
    tone: toneOf(event),
    title:
      event.task && project.framework_id ? (
        <a href={to.task(project.framework_id, event.task)}>
          <Prose text={event.message ?? ""} />
        </a>
      ) : (
        textOf(event)
      ),
  }));
  return (
    <Section title="Events">
      <div class="events">
        <Timeline items={items} />
      </div>
    </Section>
  );
}

const tones: Record<string, Tone> = { error: "bad", warning: "warn", success: "ok" };

const toneOf = ({ kind, severity }: ServiceEvent): Tone => (kind === "blocked" ? "warn" : (tones[severity ?? ""] ?? "idle"));
