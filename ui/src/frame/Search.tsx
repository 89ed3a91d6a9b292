import { useEffect, useState } from "preact/hooks";
import { retryDelay } from "../api/answer";
import { ApiError, get, messageOf } from "../api/http";
import type { Search as Answer, Hit } from "../api/types";
import { Dialog, Status } from "../components";
import { useRoleWord } from "../frameworks/mesos";
import { go, href, linkTo, to } from "../lib/router";
import { useSections } from "./sections";

interface Result {
  link: string;
  kind: string;
  name: string;
  detail?: string;
  state?: string;
}

interface Found {
  q: string;
  results: Result[];
  problem?: string;
}

/** A one-off job belongs to no project. */
const linkOf = (hit: Hit) => (hit.kind === "job" && !hit.project ? to.array(hit.team ?? "", hit.id) : linkTo(hit));

/** useSearch returns the latest results. They belong to an earlier text until the master has answered. */
function useSearch(q: string): Found {
  const [found, setFound] = useState<Found>({ q: "", results: [] });
  useEffect(() => {
    const abort = new AbortController();
    const ask = async () => {
      try {
        const { hits, incomplete } = await get<Answer>("views/search", { q }, AbortSignal.any([abort.signal, AbortSignal.timeout(10_000)]));
        setFound({ q, results: hits.map((hit) => ({ ...hit, link: linkOf(hit) })), problem: incomplete });
        if (incomplete) timer = setTimeout(ask, retryDelay);
      } catch (error) {
        if (abort.signal.aborted) return;
        setFound({ q, results: [], problem: messageOf(error) });
        if (error instanceof ApiError && error.transient) timer = setTimeout(ask, retryDelay);
      }
    };
    let timer = q ? setTimeout(ask, 60) : undefined;
    return () => {
      clearTimeout(timer);
      abort.abort();
    };
  }, [q]);
  return q ? found : { q, results: [] };
}

/** Search finds objects of all kinds, and the sections of the page. */
export function Search({ onClose }: { onClose: () => void }) {
  const [text, setText] = useState("");
  const [wanted, setWanted] = useState(0);
  const [entered, setEntered] = useState(false);
  const sections = useSections();
  const roleWord = useRoleWord();
  const q = text.trim();
  const found = useSearch(q);
  const pages = sections.filter((s) => s.title.toLowerCase().startsWith(q.toLowerCase()));
  const results: Result[] = [...pages.map((s) => ({ link: href([s.name]), kind: "page", name: s.title })), ...found.results];
  const selected = Math.min(wanted, results.length - 1);

  // A fast typist presses Enter before the answer has come.
  useEffect(() => {
    if (!entered || found.q !== q) return;
    setEntered(false);
    const result = results[selected];
    if (!result) return;
    onClose();
    go(result.link);
  }, [entered, found.q]);
  useEffect(() => void document.getElementById(`result-${selected}`)?.scrollIntoView({ block: "nearest" }), [selected]);

  const press = (event: KeyboardEvent) => {
    if (event.isComposing) return;
    if (event.key === "Enter") setEntered(true);
    else if (event.key === "ArrowDown") setWanted(Math.min(selected + 1, results.length - 1));
    else if (event.key === "ArrowUp") setWanted(Math.max(selected - 1, 0));
    else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Search" onClose={onClose} bare>
      <div class="search">
        <input
          role="combobox"
          aria-label="Search"
          aria-expanded={results.length > 0}
          aria-controls="results"
          aria-activedescendant={selected < 0 ? undefined : `result-${selected}`}
          placeholder="Search services, jobs, tasks, teams, agents…"
          autocomplete="off"
          autocapitalize="none"
          spellcheck={false}
          maxLength={200}
          value={text}
          onKeyDown={press}
          onInput={(event) => {
            setText(event.currentTarget.value);
            setWanted(0);
          }}
        />
        <div id="results" role="listbox" aria-label="Results" hidden={results.length === 0}>
          {results.map((result, i) => (
            <a
              key={i}
              id={`result-${i}`}
              role="option"
              aria-selected={i === selected}
              href={result.link}
              onClick={onClose}
              onMouseMove={() => setWanted(i)}
            >
              <span class="muted">{result.kind === "role" ? roleWord : result.kind}</span>
              <span>
                {result.name} <span class="muted">{result.detail}</span>
              </span>
              {result.state && <Status state={result.state} />}
            </a>
          ))}
        </div>
        <p class="muted" role="status">
          {found.q !== q && <span class="late">Searching…</span>}
          {found.q === q && (found.problem ?? (results.length === 0 && "Nothing matches. Try a part of a name, a host or an ID."))}
        </p>
      </div>
    </Dialog>
  );
}
