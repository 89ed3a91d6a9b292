import { useEffect, useRef } from "preact/hooks";
import type { Session } from "../api/session";
import { href } from "../lib/router";
import { useStore } from "../lib/store";
import { chooseTeam, useTeam, useTeams } from "../lib/team";
import { theme, toggleTheme } from "../lib/theme";
import { ConnectionMark } from "./Connection";
import icon from "./icon.svg";
import type { Overlay } from "./keys";
import { useSections } from "./sections";

interface Props {
  session: Session;
  /** The name of the current section. */
  current: string;
  open: (overlay: Overlay) => void;
  onLogOut: () => void;
}

export function Header({ session, current, open, onLogOut }: Props) {
  const themeLabel = useStore(theme) === "dark" ? "Switch to the light theme" : "Switch to the dark theme";
  const sections = useSections();
  const nav = useRef<HTMLElement>(null);
  useEffect(() => {
    // On a phone, the navigation scrolls sideways.
    const link = nav.current?.querySelector<HTMLElement>("[aria-current]");
    if (link) nav.current?.scrollTo({ left: link.offsetLeft - innerWidth / 3 });
  }, [current]);
  return (
    <header class="top">
      <div>
        <a class="brand" href="#/">
          <img src={icon} alt="" width={22} height={22} />
          <span>{session.cluster || "mezzo"}</span>
        </a>
        <nav ref={nav} aria-label="Sections">
          {sections.map((s) => (
            <a key={s.name} href={href([s.name])} aria-current={s.name === current ? "page" : undefined}>
              {s.title}
            </a>
          ))}
        </nav>
        <div class="tools">
          <ConnectionMark />
          <TeamChoice />
          <button type="button" class="search-button" aria-label="Search" onClick={() => open("search")}>
            Search <kbd class="wide">/</kbd>
          </button>
          <button type="button" class="quiet" aria-label={themeLabel} title={themeLabel} onClick={toggleTheme}>
            <svg width="16" height="16" viewBox="0 0 16 16" aria-hidden="true">
              <circle cx="8" cy="8" r="6.25" fill="none" stroke="currentColor" stroke-width="1.5" />
              <path d="M8 2a6 6 0 0 1 0 12z" fill="currentColor" />
            </svg>
          </button>
          <button type="button" class="quiet wide" aria-label="Keyboard shortcuts" title="Keyboard shortcuts" onClick={() => open("help")}>
            ?
          </button>
          {session.principal && (
            <span class="principal wide" title={`${session.principal} has the access level ${session.access}`}>
              {session.principal}
            </span>
          )}
          {session.session && (
            <button type="button" class="quiet" onClick={onLogOut}>
              Log out
            </button>
          )}
        </div>
      </div>
    </header>
  );
}

/** TeamChoice lets a user who sees several teams limit the lists to one. */
function TeamChoice() {
  const teams = useTeams() ?? [];
  const team = useTeam();
  if (teams.length < 2) return null;
  return (
    <select class="team" aria-label="Team" value={team} onChange={(event) => chooseTeam(event.currentTarget.value)}>
      <option value="">All teams</option>
      {teams.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}
