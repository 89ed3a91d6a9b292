import { useEffect, useRef, useState } from "preact/hooks";
import { commandLine } from "../actions/commands";
import type { TaskRef } from "../api/relay";
import { Command, Notice, Status } from "../components";
import type { SessionState } from "./session";
import { splitWords } from "./words";
import "./terminal.css";

const ended = "The task does not run, so no new session can start.";

/** Terminal runs a shell in a task for as long as it is shown. The command is never part of the address, so a link can't choose it. */
export function Terminal({ task, running }: { task: TaskRef; running: boolean }) {
  const screen = useRef<HTMLDivElement>(null);
  const button = useRef<HTMLButtonElement>(null);
  const [typed, setTyped] = useState("");
  const [problem, setProblem] = useState<string>();
  /** A new array starts a new process. */
  const [command, setCommand] = useState<string[]>([]);
  const [state, setState] = useState<SessionState>({ phase: "connecting" });

  useEffect(() => {
    let close: (() => void) | undefined;
    let wanted = true;
    setState({ phase: "connecting" });
    import("./session").then(
      ({ openSession }) => {
        const options = { task, command, onState: setState, onLeave: () => button.current?.focus() };
        if (wanted && screen.current) close = openSession(screen.current, options);
      },
      () => setState({ phase: "failed", problem: "The terminal's code could not be loaded. Reload the page." }),
    );
    return () => {
      wanted = false;
      close?.();
    };
  }, [task.framework, task.task, command]);

  const start = (event: Event) => {
    event.preventDefault();
    const line = splitWords(typed);
    setProblem(line.problem);
    if (!line.problem) setCommand(line.words);
  };
  return (
    <div class="stack">
      <form class="toolbar" onSubmit={start}>
        <input
          aria-label="Program"
          placeholder="bash or sh"
          value={typed}
          disabled={!running}
          spellcheck={false}
          onInput={(e) => setTyped(e.currentTarget.value)}
        />
        <button ref={button} type="submit" disabled={!running} title={running ? undefined : ended}>
          New session
        </button>
        <span class="end" role="status">
          {state.phase === "connecting" && <Status state="starting" label="Connecting" />}
          {state.phase === "open" && <Status state="running" label="Connected" />}
          {state.phase === "exited" && <Status state="ended" label={`Exited with code ${state.code}`} />}
        </span>
      </form>
      {problem && <Notice title="The program was not started">{problem}</Notice>}
      {!running && <Notice tone="idle">{ended}</Notice>}
      {state.phase === "failed" && (
        <Notice tone="bad" title="The terminal is closed">
          {state.problem}
        </Notice>
      )}
      <div class="terminal-frame card">
        <div ref={screen} />
      </div>
      <p class="muted">
        The process ends when you leave this tab. <kbd>Shift</kbd> <kbd>Esc</kbd> moves the focus out of the terminal.
      </p>
      <Command text={commandLine(["exec", "-it"], [task.task, ...(command.length ? command : ["sh"])])} />
    </div>
  );
}
