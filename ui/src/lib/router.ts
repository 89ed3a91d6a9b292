import type { Ref } from "../api/types";
import { href, type Params, parse, type Route } from "./address";
import { Store, useStore } from "./store";

export { href };

const current = (): Route => parse(location.hash);

const route = new Store(current());
addEventListener("hashchange", () => route.set(current()));

/** useRoute returns the current address. */
export function useRoute(): Route {
  return useStore(route);
}

/** go opens a link that href or `to` returned. */
export function go(link: string): void {
  location.hash = link;
}

/** setParams changes parameters of the current address, without a new entry in the browser's history. */
export function setParams(params: Params): void {
  const { path, query } = route.get();
  const link = href(path, { ...Object.fromEntries(query), ...params });
  route.set(parse(link));
  try {
    history.replaceState(null, "", link);
  } catch {
    // Safari limits the rate of this call. The page follows the store, so only the address lags.
  }
}

/** useParam is like useState for a parameter of the address, so that links and reloads keep the value. */
export function useParam(name: string, fallback = ""): [string, (value: string) => void] {
  const value = useRoute().query.get(name) ?? fallback;
  return [value, (next) => setParams({ [name]: next === fallback ? undefined : next })];
}

/** SectionProps are given to the component of a section, such as Agents. path has the segments after the section's name. */
export interface SectionProps {
  path: string[];
}

const withTab = (path: string[], tab?: string) => (tab ? [...path, tab] : path);

/** `to` returns the link to the page of each kind of object. */
export const to = {
  task: (frameworkID: string, taskID: string, tab?: string, params?: Params) => href(withTab(["tasks", frameworkID, taskID], tab), params),
  agent: (id: string) => href(["agents", id]),
  framework: (id: string) => href(["frameworks", id]),
  role: (name: string) => href(["roles", name]),
  volume: (id: string) => href(["volumes", id]),
  master: (address: string) => href(["masters", address]),
  project: (team: string, name: string) => href(["services", team, name]),
  service: (team: string, project: string, name: string, tab?: string) => href(withTab(["services", team, project, name], tab)),
  job: (team: string, project: string, name: string, tab?: string) => href(withTab(["queue", team, project, name], tab)),
  array: (team: string, id: string) => href(["queue", team, id]),
};

/** linkTo returns the link to the page of any object. tab selects a part of the page of a task, service or job. */
export function linkTo(ref: Ref, tab?: string): string {
  switch (ref.kind) {
    case "task":
      return to.task(ref.framework ?? "", ref.id, tab);
    case "service":
    case "job":
      return to[ref.kind](ref.team ?? "", ref.project ?? "", ref.id, tab);
    default:
      return to[ref.kind](ref.id);
  }
}
