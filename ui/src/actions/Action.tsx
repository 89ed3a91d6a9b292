import type { ComponentChildren } from "preact";
import { useId, useState } from "preact/hooks";
import { useFailure } from "../api/answer";
import { ApiError, post } from "../api/http";
import { Command, Dialog, Notice } from "../components";
import "./actions.css";

interface ActionProps {
  label: string;
  /** Whether the master would accept the action now. An open dialog stays if that changes, and says why. */
  offered: boolean;
  children: (close: () => void) => ComponentChildren;
}

/** Action is a button that opens a dialog, usually a Confirm. */
export function Action({ label, offered, children }: ActionProps) {
  const [open, setOpen] = useState(false);
  return (
    <>
      {offered && (
        <button type="button" aria-haspopup="dialog" onClick={() => setOpen(true)}>
          {label}
        </button>
      )}
      {open && children(() => setOpen(false))}
    </>
  );
}

interface ConfirmProps {
  title: string;
  /** The label of the button that does it. */
  verb: string;
  /** The command that does the same. */
  command: string;
  /** Does it. */
  run: () => Promise<unknown>;
  /** Why the user can't confirm now. It disables the button, and stands beside it. */
  obstacle?: string;
  /** It ends tasks that nothing may replace. */
  danger?: boolean;
  onClose: () => void;
  /** Says what will happen. */
  children: ComponentChildren;
}

/** Confirm shows what an action will do, and does it once the user agrees. It stays open if the action fails. */
export function Confirm({ title, verb, command, run, obstacle, danger, onClose, children }: ConfirmProps) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>();
  const failure = useFailure(error);
  const reasonID = useId();
  const reason = busy ? "Waiting for the master's answer." : obstacle;
  const submit = async (event: Event) => {
    event.preventDefault();
    if (reason) return;
    setBusy(true);
    setError(undefined);
    try {
      await run();
      onClose();
    } catch (thrown) {
      setError(thrown);
      setBusy(false);
    }
  };
  const uncertain = error instanceof ApiError && (error.status === 0 || error.status >= 500);
  return (
    <Dialog title={title} onClose={onClose}>
      <form class="stack confirm" onSubmit={submit}>
        {children}
        {error !== undefined && (
          <Notice tone="bad" title={uncertain ? "It may or may not have happened" : "Nothing has changed"}>
            {failure}
          </Notice>
        )}
        <div class="field">
          <span class="muted">The same in a shell</span>
          <Command text={command} />
        </div>
        <div class="buttons">
          <span id={reasonID} class="muted obstacle" aria-live="polite">
            {reason}
          </span>
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button type="submit" class={danger ? "danger" : "primary"} disabled={!!reason} aria-describedby={reasonID}>
            {verb}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/** operatorCall sends a call of the v1 operator API, such as "kill_task", and returns the answer. */
export const operatorCall = <T = undefined>(name: string, fields?: object) =>
  post<T>("api/v1", { type: name.toUpperCase(), [name]: fields });

/** GraceField asks for a number of seconds. Its value is "" for the default. */
export function GraceField(props: { label: string; value: string; placeholder?: string; onChange: (value: string) => void }) {
  const { label, value, placeholder = "as the task defines", onChange } = props;
  return (
    <label class="field">
      {label}
      <input type="number" min={0} max={86400} placeholder={placeholder} value={value} onInput={(e) => onChange(e.currentTarget.value)} />
    </label>
  );
}
