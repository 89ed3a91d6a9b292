import { forTeam } from "../actions/commands";
import { Facts, Grid, Notice, Prose, Section, toneOf } from "../components";
import { unix } from "../lib/format";
import { to } from "../lib/router";
import { hasEnded, hasFailed } from "../tasks/state";
import { Addresses } from "./Addresses";
import { Events } from "./Events";
import { Replicas } from "./Replicas";
import { isRolling, Rollout } from "./Rollout";
import { Runs } from "./Runs";
import { OutageNotice, toneOfService } from "./ServiceStatus";
import { SiteNotices, Sites } from "./Sites";
import { Sizing } from "./Sizing";
import { isJob, policyText, type Subject } from "./subject";
import { Stalls, Usage } from "./Usage";

/** Summary is the first tab of a service or job. What went wrong comes first. */
export function Summary({ subject }: { subject: Subject }) {
  const job = isJob(subject.service);
  return (
    <>
      <Why subject={subject} />
      <SiteNotices sites={subject.service.sites} />
      <Stalls scope={subject.scope} />
      {!job && <Rollout subject={subject} />}
      {job ? <Runs subject={subject} /> : <Replicas subject={subject} />}
      <Sites sites={subject.service.sites} />
      <Usage scope={subject.scope} />
      <Grid>
        <div class="stack">
          <Section title="Details">
            <Details subject={subject} />
          </Section>
          <Sizing service={subject.service} />
        </div>
        <Events subject={subject} />
      </Grid>
    </>
  );
}

const titles: Record<string, string> = { waiting: "Why it waits", degraded: "Some replicas are not ready", failed: "It has failed" };

function Why({ subject: { project, service, readable } }: { subject: Subject }) {
  const { rollout, message, state, outage, overdue } = service;
  // A service whose program keeps ending is in trouble whatever the exit code is.
  const troubled = !!service.failing || !!outage;
  const failures = (service.tasks ?? []).filter((task) => (troubled ? hasEnded : hasFailed)(task.state) && task.agent_id);
  const latest = failures.sort((a, b) => (unix(b.ended) ?? 0) - (unix(a.ended) ?? 0))[0];
  const log = readable && latest && project.framework_id && (
    <p>
      <a href={to.task(project.framework_id, latest.id, "logs")}>See what the {hasFailed(latest.state) ? "failed" : "last"} task printed</a>
    </p>
  );
  // Plain progress is part of the rollout's card.
  const progress = !isJob(service) && isRolling(service) && !service.failing && toneOf(state) === "busy";
  const tone = service.failing ? "bad" : toneOfService(service);
  const title = service.failing && state !== "failed" ? "Its tasks fail" : titles[state];
  const undone = rollout?.outcome === "rolled_back" || state === "rolling_back";
  return (
    <>
      <OutageNotice team={project.team} name={service.name} service={service}>
        {message && message !== outage?.cause && (
          <p>
            <Prose text={forTeam(message, project.team)} />
          </p>
        )}
        {!undone && log}
      </OutageNotice>
      {project.blocked && project.blocked !== message && (
        <Notice tone="bad" title="No task can be launched">
          {project.blocked}
        </Notice>
      )}
      {message && !progress && !outage && (
        <Notice tone={tone === "ok" ? "idle" : tone} title={overdue ? "It is overdue" : title}>
          <Prose text={forTeam(overdue ? `${message}. Next: ${overdue.next}.` : message, project.team)} />
          {!undone && log}
        </Notice>
      )}
      {service.crash_loop && (
        <Notice tone="bad" title="It keeps crashing">
          <Prose text={forTeam(`Next: ${service.crash_loop.next}.`, project.team)} />
        </Notice>
      )}
      {undone && rollout?.message && (
        <Notice
          title={`The rollout${rollout.release ? ` of release ${rollout.release}` : ""} failed, and this service ${state === "rolling_back" ? "is being" : "was"} rolled back`}
        >
          <Prose text={forTeam(rollout.message, project.team)} />
          {log}
        </Notice>
      )}
    </>
  );
}

function Details({ subject: { project, service, spec } }: { subject: Subject }) {
  const lines = (texts?: string[]) => !!texts?.length && texts.map((text) => <div class="mono">{text}</div>);
  const { job, autoscale } = spec ?? {};
  const dependencies = spec?.depends_on?.map((d) => (
    <div key={d.service}>
      <a href={to.service(project.team, project.name, d.service)}>{d.service}</a> {d.until}
    </div>
  ));
  return (
    <Facts
      items={[
        ["Image", lines([service.image])],
        ["Mode", service.mode],
        ["Team", <a href={to.role(project.team)}>{project.team}</a>],
        ["Schedule", job?.schedule && `${job.schedule} (${job.time_zone})`],
        ["If runs overlap", job?.overlap],
        ["Timeout", job?.timeout],
        ["Retries", job?.retries],
        ["Autoscale", autoscale && `${autoscale.min} to ${autoscale.max} replicas, at ${autoscale.cpu_percent}% CPU`],
        ["Updates", spec && !job && policyText(spec.update)],
        ["Address", (service.ports || service.sites) && service.ready > 0 && <Addresses service={service} />],
        ["Ports", lines(service.ports)],
        ["Networks", spec?.task.network_mode ?? lines(spec?.task.networks?.map((network) => network.name))],
        ["Mounts", lines(spec?.task.mounts?.map((mount) => `${mount.target} (${mount.source ?? mount.kind})`))],
        ["Constraints", lines(spec?.placement?.constraints?.map((c) => `${c.field} ${c.operator} ${c.value}`))],
        ["Waits for", dependencies],
      ]}
    />
  );
}
