import { useState } from "preact/hooks";
import { useFailure } from "../api/answer";
import { beginSingleSignOn, logIn, loginProblem, type Session } from "../api/session";
import { Command, Notice } from "../components";
import { useStore } from "../lib/store";
import icon from "./icon.svg";

/** Login takes the place of the whole page. The address stays, so a deep link opens after the login. */
export function Login({ session }: { session: Session }) {
  const problem = useFailure(useStore(loginProblem));
  const [busy, setBusy] = useState(false);
  const attempt = async (action: () => Promise<void>) => {
    setBusy(true);
    loginProblem.set(undefined);
    await action().catch((error) => loginProblem.set(error));
    setBusy(false);
  };
  const submit = (event: Event) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const principal = String(form.get("principal")).trim(); // a phone's keyboard adds a space to a word that it completes
    void attempt(() => logIn({ principal, secret: String(form.get("secret")) }));
  };
  return (
    <main class="login">
      <img src={icon} alt="" width={36} height={36} />
      <h1>Log in to {session.cluster || "mezzo"}</h1>
      {problem && <Notice tone="bad">{problem}</Notice>}
      {session.password && (
        <form class="stack" onSubmit={submit}>
          <label class="field">
            User name
            <input name="principal" autocomplete="username" autocapitalize="none" spellcheck={false} required />
          </label>
          <label class="field">
            Secret
            <input name="secret" type="password" autocomplete="current-password" required />
          </label>
          <button type="submit" class="primary" disabled={busy}>
            {busy ? "Logging in…" : "Log in"}
          </button>
        </form>
      )}
      {session.sso && (
        <button type="button" disabled={busy} onClick={() => attempt(beginSingleSignOn)}>
          Log in with single sign-on
        </button>
      )}
      <div class="field login-shell">
        <p class="muted">If your shell is logged in, this command logs your browser in too:</p>
        <Command text="mezzo ui" />
      </div>
    </main>
  );
}
