import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { useAnswer } from "../api/answer";
import { ApiError, messageOf, post } from "../api/http";
import type { Change, Command, DataChoice, DataQuestion, Plan, Project } from "../api/services";
import type { Caller } from "../api/types";
import { Notice, Prose } from "../components";
import { amounts, plural } from "../lib/format";
import { Differences } from "../services/Differences";
import { fullName, isJob, policyText, type Subject } from "../services/subject";
import { useLiveTasks } from "../services/Usage";
import { Action, Confirm } from "./Action";
import { commandLine, type Flags } from "./commands";
import { answerOf, dataFlags, Question, waysOf } from "./DataQuestions";
import { useCommands } from "./offers";
import { teamFlag, useMember } from "./permissions";
import { freedText } from "./scale";

/** ServiceActions offers the commands that the leader would accept for a service or job. */
export function ServiceActions({ subject }: { subject: Subject }) {
  const { project, service, spec } = subject;
  const me = useMember(project.team);
  const verbs = useCommands(me, project, service.name)?.verbs ?? [];
  const simple = (label: string, verb: Command["verb"], useful: boolean, words: string[], text: string) => (
    <Action label={label} offered={useful && verbs.includes(verb)}>
      {(close) => (
        <Planned {...{ subject, me, label, words }} command={{ verb }} name={fullName(subject)} onClose={close}>
          <p>{text}</p>
        </Planned>
      )}
    </Action>
  );
  const job = isJob(service);
  const retry = "Failed replicas start now, despite their back-off. Healthy ones keep running.";
  const restart = `It replaces ${plural(service.desired, "task")}, ${policyText(spec?.update)}. They get the current values of stored secrets.`;
  return (
    <>
      {simple("Retry now", "retry", !!service.failing && !job, ["services", "retry"], retry)}
      {simple("Run now", "run", job, ["queue", "run"], "It starts one run of the job. Its schedule, if it has one, stays as it is.")}
      <Action label="Scale" offered={verbs.includes("scale")}>
        {(close) => <ScaleDialog subject={subject} me={me} onClose={close} />}
      </Action>
      {simple("Restart", "restart", !job, ["restart"], restart)}
      <RollbackAction subject={subject} />
    </>
  );
}

/** RollbackAction returns one service to a release. Without one, the master chooses the last one that has worked. */
export function RollbackAction({ subject, release }: { subject: Subject; release?: number }) {
  const me = useMember(subject.project.team);
  const commands = useCommands(me, subject.project, subject.service.name);
  const offered = release ? commands?.releases?.includes(release) : commands?.verbs?.includes("rollback");
  return (
    <Action label={release ? `Roll back to ${release}` : "Roll back"} offered={!!offered}>
      {(close) => (
        <Planned
          {...{ subject, me }}
          label="Roll back"
          command={{ verb: "rollback", release }}
          words={["rollback"]}
          name={fullName(subject)}
          flags={{ release }}
          onClose={close}
        >
          <p>It returns to the image, variables and uploaded files of an earlier release. Data in volumes stays as it is.</p>
        </Planned>
      )}
    </Action>
  );
}

/** ReleaseRollbackAction returns a whole project to a release. */
export function ReleaseRollbackAction({ project, release }: { project: Project; release: number }) {
  const me = useMember(project.team);
  const offered = useCommands(me, project)?.releases?.includes(release);
  return (
    <Action label={`Roll back to ${release}`} offered={!!offered}>
      {(close) => (
        <Planned
          subject={{ project, scope: { team: project.team, project: project.name } }}
          me={me}
          label="Roll back"
          command={{ verb: "rollback", release }}
          words={["rollback"]}
          name={`${project.name}/`}
          flags={{ release }}
          onClose={close}
        >
          <p>All services return to release {release}. No job runs again, no volume is deleted, and data stays as it is.</p>
        </Planned>
      )}
    </Action>
  );
}

function ScaleDialog({ subject, me, onClose }: { subject: Subject; me?: Caller; onClose: () => void }) {
  const { desired, size } = subject.service;
  const [text, setText] = useState(String(desired));
  const replicas = /^\d{1,6}$/.test(text) ? Number(text) : undefined;
  const more = (replicas ?? desired) - desired;
  const added = amounts({ cpus: more * size.cpus, mem_bytes: more * size.mem_mb * 2 ** 20 });
  // size is that of the next task. A running one may have another size.
  const live = useLiveTasks(subject.scope);
  const reserved = live && !live.next && new Map(live.items.filter((task) => task.agent).map((task) => [task.slot, task.allocated]));
  return (
    <Planned
      {...{ subject, me, onClose }}
      label="Scale"
      command={replicas === undefined ? undefined : { verb: "scale", replicas }}
      words={["scale"]}
      name={`${fullName(subject)}=${replicas ?? desired}`}
    >
      <label class="field">
        Replicas
        <input type="number" min={0} required value={text} onInput={(event) => setText(event.currentTarget.value)} />
      </label>
      <p>
        {more > 0 && `It starts ${plural(more, "replica")}, and reserves ${size.automatic ? "about " : ""}${added}. `}
        {more < 0 && (reserved ? `${freedText([...reserved.values()], desired + more)} ` : `It removes ${plural(-more, "replica")}. `)}
        The next <code>mezzo up</code> sets the file's number again.
      </p>
    </Planned>
  );
}

interface PlannedProps {
  /** A service, or a whole project. */
  subject: { project: Project; scope: { team: string; project: string; service?: string } };
  me?: Caller;
  label: string;
  /** It is undefined while the user's input is invalid. */
  command?: Command;
  /** The subcommand, its argument and its flags. */
  words: string[];
  name: string;
  flags?: Flags;
  onClose: () => void;
  children: ComponentChildren;
}

/** Planned shows the master's plan for a command. The master refuses the command if the project has changed since that plan. */
function Planned({ subject, me, label, command, words, name, flags, onClose, children }: PlannedProps) {
  // Answers count only for the command and the revision that the user gave them for.
  const asked = JSON.stringify([command, subject.project.revision]);
  const [latest, setLatest] = useState<{ asked: string; choice: DataChoice; questions: DataQuestion[] }>();
  const given = latest?.asked === asked ? latest : undefined;
  const choice = given?.choice ?? {};
  const body = { ...subject.scope, ...command, data: given?.choice };
  const answer = useAnswer(JSON.stringify([body, subject.project.revision]), async () =>
    command ? post<Plan>("services/command", { ...body, dry_run: true }) : undefined,
  );
  const { data, error } = answer.pending ? { data: undefined, error: undefined } : answer; // never the plan of another command
  const changes = data?.changes?.filter((change) => change.action !== "unchanged") ?? [];
  const questions = data?.questions ?? given?.questions ?? []; // they stay, so that the user can change an answer that is refused
  const open = questions.find((question) => !answerOf(question, choice));
  const refuses = error instanceof ApiError && !error.transient;
  const obstacle = () => {
    if (!command) return "Enter a whole number.";
    if (error !== undefined) return refuses ? "The master would refuse this." : "There is no plan yet.";
    if (!data) return "Waiting for the leader's plan.";
    if (open) return waysOf(open).length ? "Choose what happens to the data." : "The master would refuse this.";
    return changes.length === 0 ? "This would change nothing." : undefined;
  };
  const run = () => post("services/command", { ...body, if_revision: data?.revision, stop_first: data?.stop_first });
  const line = commandLine(words, [name], { ...flags, ...dataFlags(choice), team: teamFlag(me, subject.scope.team) });
  return (
    <Confirm
      title={`${label}: ${[subject.scope.project, subject.scope.service].filter(Boolean).join("/")}`}
      verb={label}
      command={line}
      run={run}
      obstacle={obstacle()}
      onClose={onClose}
    >
      {children}
      {error !== undefined && (
        <Notice title={refuses ? "The master would refuse this" : "Still asking for the plan"}>{messageOf(error)}</Notice>
      )}
      {questions.map((question) => (
        <Question key={question.text} {...{ question, choice }} onChange={(next) => setLatest({ asked, choice: next, questions })} />
      ))}
      {data?.warnings?.map((warning) => (
        <Notice key={warning}>{warning}</Notice>
      ))}
      {changes.map((change) => (
        <PlannedChange key={change.service} change={change} returns={command?.verb === "rollback"} />
      ))}
      {data?.notes?.map((note) => (
        <p key={note} class="muted">
          <Prose text={note} />
        </p>
      ))}
    </Confirm>
  );
}

function PlannedChange({ change, returns }: { change: Change; returns: boolean }) {
  const target = change.release ? `release ${change.release}` : "an earlier release";
  const effect = returns ? `returns to ${target}` : change.action === "update" && "gets new tasks";
  const notes = [change.action === "remove" ? "is removed" : effect, ...(change.notes ?? [])].filter(Boolean);
  return (
    <>
      {notes.length > 0 && (
        <p>
          <b>{change.service}</b> <Prose text={notes.join("; ")} />.
        </p>
      )}
      {change.differences && <Differences differences={change.differences} />}
    </>
  );
}
