import type { FunctionComponent } from "preact";
import { Agents } from "../agents/Agents";
import { Frameworks } from "../frameworks/Frameworks";
import { useMesos } from "../frameworks/mesos";
import type { SectionProps } from "../lib/router";
import { Masters } from "../masters/Masters";
import { Overview } from "../overview/Overview";
import { Queue } from "../queue/Queue";
import { Roles } from "../roles/Roles";
import { Services } from "../services/Services";
import { Tasks } from "../tasks/Tasks";
import { Usage } from "../usage/Usage";
import { Volumes } from "../volumes/Volumes";

interface Section {
  /** The first segment of the address. */
  name: string;
  title: string;
  /** The key that opens the section after "g". */
  key: string;
  View: FunctionComponent<SectionProps>;
}

/** sections are the parts of the page, in the order of the navigation. The address of each always works. */
export const sections: Section[] = [
  { name: "", title: "Overview", key: "o", View: Overview },
  { name: "services", title: "Services", key: "s", View: Services },
  { name: "queue", title: "Queue", key: "q", View: Queue },
  { name: "tasks", title: "Tasks", key: "t", View: Tasks },
  { name: "agents", title: "Agents", key: "a", View: Agents },
  { name: "frameworks", title: "Frameworks", key: "f", View: Frameworks },
  { name: "roles", title: "Roles", key: "r", View: Roles },
  { name: "usage", title: "Usage", key: "u", View: Usage },
  { name: "volumes", title: "Volumes", key: "v", View: Volumes },
  { name: "masters", title: "Masters", key: "m", View: Masters },
];

const withoutMesos = sections.filter((s) => s.name !== "frameworks").map((s) => (s.name === "roles" ? { ...s, title: "Teams" } : s));

/** useSections returns the sections that the navigation, the search and the keys lead to. */
export const useSections = () => (useMesos() ? sections : withoutMesos);
