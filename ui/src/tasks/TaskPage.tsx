import { useRef } from "preact/hooks";
import { KillAction } from "../actions/KillAction";
import { useLive } from "../api/live";
import type { TaskRef } from "../api/relay";
import type { TaskDetail } from "../api/types";
import { Age, Empty, Loaded, Page, Tabs } from "../components";
import { Files } from "../files/Files";
import type { Params } from "../lib/address";
import { href, to, useParam } from "../lib/router";
import { LogView } from "../logs/LogView";
import { Terminal } from "../terminal/Terminal";
import { Summary } from "./Summary";
import { hasEnded, isStarting, titleOf } from "./state";
import { TaskStatus } from "./TaskStatus";
import { Why } from "./Why";

export function TaskPage({ framework, id, tab }: { framework: string; id: string; tab: string }) {
  // The agent helps the master to find the record of a task that ended long ago.
  const [agent] = useParam("agent");
  const live = useLive<TaskDetail>("views/task", { id, framework, agent });
  const link = (part: string, params?: Params) => to.task(framework, id, part, { agent, ...params });
  return (
    <Loaded live={live} what="task" page>
      {(task) => <Parts task={task} tab={tab} link={link} />}
    </Loaded>
  );
}

function Parts({ task, tab, link }: { task: TaskDetail; tab: string; link: (tab: string, params?: Params) => string }) {
  const ref: TaskRef = { agent: task.agent ?? "", framework: task.framework, task: task.id, starting: isStarting(task.state) };
  const readable = !!task.agent && task.may.includes("read_files");
  const executable = task.may.includes("exec") && task.state === "running";
  // An open terminal stays when its task ends, because its last lines often say why.
  const hasTerminal = useRef("");
  hasTerminal.current = tab === "terminal" && (executable || hasTerminal.current === task.id) ? task.id : "";
  const tabs = [
    { id: "", label: "Overview", offered: true },
    { id: "logs", label: "Logs", offered: readable },
    { id: "files", label: "Files", offered: readable || executable },
    { id: "terminal", label: "Terminal", offered: executable || !!hasTerminal.current },
  ];
  const current = tabs.find((t) => t.id === tab) ?? tabs[0];
  const crumbs: [string, string][] = [["Tasks", href(["tasks"])]];
  if (task.project && task.service) {
    crumbs.push([`${task.project}/${task.service}`, (task.run ? to.job : to.service)(task.team ?? "", task.project, task.service)]);
  }
  const ended = hasEnded(task.state);
  const source = { ...ref, label: task.name };
  return (
    <Page
      title={task.service && !task.run ? `${task.service}.${task.slot ?? 0}` : titleOf(task)}
      crumbs={crumbs}
      status={<TaskStatus task={task} />}
      summary={
        <>
          {ended ? "Ended" : task.state === "waiting" ? "Submitted" : "Started"} <Age at={ended ? task.ended : task.started} ago />
          {task.agent && (
            <>
              {" on "}
              <a href={to.agent(task.agent)}>{task.host || task.agent}</a>
            </>
          )}
        </>
      }
      actions={<KillAction task={task} />}
    >
      <Tabs current={current?.id ?? ""} tabs={tabs.filter((t) => t.offered).map((t) => ({ ...t, href: link(t.id) }))} />
      {!current?.offered ? (
        <Unavailable task={task} tab={tab} />
      ) : tab === "logs" ? (
        <>
          {ended && <Why task={task} />}
          <LogView sources={[source]} name={task.id} />
        </>
      ) : tab === "files" ? (
        <Files task={ref} closed={executable ? undefined : whyClosed(task)} sandbox={readable} link={(params) => link("files", params)} />
      ) : tab === "terminal" ? (
        <Terminal task={ref} running={executable} />
      ) : (
        <Summary task={task} output={readable ? { source, link: link("logs") } : undefined} />
      )}
    </Page>
  );
}

/** whyClosed says why a user who can't run programs in a task does not see the files of its container. */
function whyClosed({ state }: TaskDetail): string {
  if (hasEnded(state)) return "The container's other files have ended with the task; its volumes keep their data.";
  return `The container's other files ${state === "running" ? "need the permission to run programs in it" : "appear while the task runs"}.`;
}

/** Unavailable answers a link to a tab that is not offered. */
function Unavailable({ task, tab }: { task: TaskDetail; tab: string }) {
  if (!task.agent) return <Empty title="This task has not been launched">{task.message}</Empty>;
  if (tab === "terminal" && task.state !== "running") return <Empty title="Only a running task has a terminal" />;
  return (
    <>
      <Why task={task} />
      <Empty title={tab === "terminal" ? "You may not run programs in this task" : "You may not read the logs and files of this task"}>
        Ask its owner, or an admin of the cluster.
      </Empty>
    </>
  );
}
