import { Page } from "../components";
import type { SectionProps } from "../lib/router";
import { useTeam } from "../lib/team";
import { TaskPage } from "./TaskPage";
import { TaskTable } from "./TaskTable";

export function Tasks({ path: [framework, id, tab = ""] }: SectionProps) {
  const team = useTeam();
  if (framework && id) return <TaskPage key={`${framework} ${id}`} framework={framework} id={id} tab={tab} />;
  return (
    <Page title="Tasks">
      <TaskTable params={{ team }} />
    </Page>
  );
}
