import { useEffect, useState } from "preact/hooks";
import { useAnswer } from "../api/answer";
import { get } from "../api/http";
import type { ArrayEnds, OneOff } from "../api/services";
import { parseIndexes } from "./indexes";
import { failedCount } from "./rows";

export type Element = OneOff & { index: number };

/** useFailures returns all elements of an array that have not succeeded, by index. It reads them again when their number changes. */
export function useFailures(team: string, whole: OneOff) {
  // A busy array changes faster than a large one can be read, so each reading ends before the next begins.
  const latest = `${failedCount(whole)} ${whole.ended}`;
  const [wanted, setWanted] = useState(latest);
  const result = useAnswer(wanted, () => readFailures(team, whole.id));
  useEffect(() => void (result.pending || setWanted(latest)), [result.pending, latest]);
  return result;
}

async function readFailures(team: string, id: string): Promise<Element[]> {
  const all: Element[] = [];
  for (let from: number | undefined = 0; from !== undefined;) {
    const { whole, ends, next }: ArrayEnds = await get<ArrayEnds>("services/one-offs/ends", { team, id, from });
    const shared = {
      name: whole.name,
      submitted: whole.submitted,
      ended: whole.ended ?? whole.submitted,
      framework_id: whole.framework_id,
    };
    for (const { indexes, ...end } of ends ?? []) {
      if (end.state === "finished") continue;
      for (const index of parseIndexes(indexes)) all.push({ ...shared, ...end, id: `${id}.${index}`, index });
    }
    from = all.length < failedCount(whole) ? next : undefined;
  }
  return all.sort((a, b) => a.index - b.index);
}
