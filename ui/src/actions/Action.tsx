import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ApiError, messageOf, post } from "../api/http";
import { Command, Dialog, Notice } from "../components";
import "./actions.css";

/** Action is a button that opens a dialog, usually a Confirm. */
export function Action({ label, children }: { label: string; children: (close: () => void) => ComponentChildren }) {
  const [open, setOpen] = useState(false);
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => setOpen(true)}>
        {label}
      </button>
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
  /** Does it. While this is undefined, the button is disabled. */
  run?: () => Promise<unknown>;
  /** It ends tasks that nothing may replace. */
  danger?: boolean;
  onClose: () => void;
  /** Says what will happen. */
  children: ComponentChildren;
}

/** Confirm shows what an action will do, and does it once the user agrees. It stays open if the action fails. */
export function Confirm({ title, verb, command, run, danger, onClose, children }: ConfirmProps) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>();
  const submit = async (event: Event) => {
    event.preventDefault();
    if (!run || busy) return;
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
            {messageOf(error)}
          </Notice>
        )}
        <div class="field">
          <span class="muted">The same in a shell</span>
          <Command text={command} />
        </div>
        <div class="buttons">
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button type="submit" class={danger ? "danger" : "primary"} disabled={!run || busy}>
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
