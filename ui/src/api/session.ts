// The user's login. docs/design/observability.md#sessions-and-the-relay describes the protocol.

import { Store, useStore } from "../lib/store";
import { get, keyName, messageOf, post, refusals, request, setKey } from "./http";
import { forget } from "./watch";

export interface Session {
  login_required: boolean;
  principal: string;
  access: "" | "viewer" | "framework" | "operator" | "admin";
  /** The user logged in, and can log out. */
  session: boolean;
  password: boolean;
  sso: boolean;
  cluster: string;
  warning: string;
}

/** session is undefined until a master has answered. */
export const session = new Store<Session | undefined>(undefined);
export const useSession = () => useStore(session);

/** unreachable says why no master has told the session yet. */
export const unreachable = new Store("");

/** loginProblem is a text or an error that says why the login form appeared, if there is more to say than that it is needed. */
export const loginProblem = new Store<unknown>(undefined);

const ssoName = `mezzo.sso:${location.pathname}`;
const redirect_uri = location.origin + location.pathname;
let refreshing = false;

/** refresh asks until a master answers. */
async function refresh(): Promise<void> {
  if (refreshing) return;
  refreshing = true;
  for (;;) {
    try {
      const next = await get<Session>("session");
      const previous = session.get();
      if (next.login_required && previous?.session) loginProblem.set("Your session has ended. Log in again.");
      // Another tab logged in as another user. Nothing that the previous one could see may stay.
      if (previous && !previous.login_required && !next.login_required && previous.principal !== next.principal) location.reload();
      session.set(next);
      break;
    } catch (error) {
      unreachable.set(messageOf(error));
      await new Promise((resolve) => setTimeout(resolve, 2000));
    }
  }
  refreshing = false;
}

/** logIn creates a session. It throws an ApiError if the master refuses. */
export async function logIn(credentials: Record<string, string>): Promise<void> {
  const { key, ...created } = await post<Session & { key: string }>("session", credentials);
  setKey(key);
  loginProblem.set(undefined);
  session.set(created);
}

/** logOut ends the session at all masters, and reloads the page so that no data stays in memory. */
export async function logOut(): Promise<void> {
  await request("session", {}, { method: "DELETE" });
  setKey();
  location.reload();
}

/** beginSingleSignOn leaves the page for the identity provider, which returns to it with a code. */
export async function beginSingleSignOn(): Promise<void> {
  const { url, state, verifier } = await post<{ url: string; state: string; verifier: string }>("session/sso", { redirect_uri });
  if (!/^https?:\/\//.test(url)) throw new Error("The identity provider's address is not an HTTP URL.");
  sessionStorage.setItem(ssoName, JSON.stringify({ state, verifier, hash: location.hash }));
  location.assign(url);
}

async function finishSingleSignOn(query: URLSearchParams): Promise<void> {
  const begun: { state?: string; verifier?: string; hash?: string } = JSON.parse(sessionStorage.getItem(ssoName) ?? "{}");
  sessionStorage.removeItem(ssoName);
  if (!begun.verifier || begun.state !== query.get("state")) throw new Error("This tab did not begin that single sign-on. Try again.");
  location.replace(begun.hash || "#/");
  const code = query.get("code");
  if (!code) throw new Error(`The identity provider refused the login: ${query.get("error_description") ?? query.get("error")}`);
  await logIn({ code, verifier: begun.verifier, redirect_uri });
}

/** startSession redeems a ticket of `mezzo ui` or a code of an identity provider, if the address has one, and keeps session current. */
export async function startSession(): Promise<void> {
  refusals.subscribe(refresh);
  session.subscribe(forget);
  addEventListener("storage", (event) => event.key === keyName && refresh()); // another tab logged in or out
  const query = new URLSearchParams(location.search);
  if (location.search) history.replaceState(null, "", location.pathname + location.hash);
  const ticket = query.get("ticket");
  try {
    if (ticket) await logIn({ ticket });
    else if (query.has("state")) await finishSingleSignOn(query);
  } catch (error) {
    loginProblem.set(error);
  }
  if (!session.get()) await refresh();
}
