import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Params, queryString } from "../lib/address";
import { type Live, latest, watch } from "./watch";

export type { Live };

/** How long an answer may stand in for the one to other params. After that, it would pass for that one. */
const keepFor = 1000; // ms

/**
 * useLive returns the answer to a GET, and renders the component again whenever it changes. path is such
 * as "views/tasks" or "services"; undefined asks for nothing. With keep, the previous answer stays for a moment
 * while the one for new params is on its way, so that a list does not flicker while the user types.
 */
export function useLive<T>(path: string | undefined, params?: Params, keep = false): Live<T> {
  const watched = path && (path.startsWith("views/") ? path.slice("views/".length) : `/${path}`) + queryString(params);
  const [, render] = useState(0);
  useLayoutEffect(() => (watched ? watch(watched, () => render((n) => n + 1)) : undefined), [watched]);
  const shown = useRef<Live<T>>({});
  const answer = ((watched && latest(watched)) || {}) as Live<T>;
  const standsIn = keep && answer.data === undefined && !answer.error;
  useLayoutEffect(() => {
    if (!standsIn) return;
    const timer = setTimeout(() => {
      shown.current = {};
      render((n) => n + 1);
    }, keepFor);
    return () => clearTimeout(timer);
  }, [standsIn]);
  if (!standsIn) shown.current = answer;
  return shown.current;
}
