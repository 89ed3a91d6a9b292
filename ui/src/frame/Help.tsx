import { useLive } from "../api/live";
import type { Caller } from "../api/types";
import { Dialog } from "../components";
import { useSections } from "./sections";

const keys: [string, string][] = [
  ["/", "Search everything"],
  ["f", "Filter this list"],
  ["j", "Next row"],
  ["k", "Previous row"],
  ["Enter", "Open the row"],
  ["?", "Show this help"],
];

export function Help({ onClose }: { onClose: () => void }) {
  const version = useLive<Caller>("views/me").data?.version;
  const sections = useSections();
  const lists = [keys, sections.map((s): [string, string] => [`g ${s.key}`, s.title])];
  return (
    <Dialog title="Keyboard shortcuts" onClose={onClose}>
      <div class="keys">
        {lists.map((list) => (
          <ul key={list[0]?.[0]}>
            {list.map(([pressed, meaning]) => (
              <li key={pressed}>
                {meaning}
                <span>
                  {pressed.split(" ").map((key) => (
                    <kbd key={key}>{key}</kbd>
                  ))}
                </span>
              </li>
            ))}
          </ul>
        ))}
      </div>
      <div class="toolbar">
        <p class="muted">
          mezzo {version} · <a href="licenses.txt">Licences of the libraries in the web UI</a>
        </p>
        <button type="button" class="end" autofocus onClick={onClose}>
          Close
        </button>
      </div>
    </Dialog>
  );
}
