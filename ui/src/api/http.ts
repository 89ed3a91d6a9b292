// Requests to the master. Paths have no leading slash: they are relative to the page.

import { type Params, queryString } from "../lib/address";
import { syncClock } from "../lib/clock";
import { Store } from "../lib/store";

/** ApiError is a failed request. status is the HTTP status, or 0 if no answer came. */
export class ApiError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }

  /** transient is true if the same request may succeed later, as after a failover. */
  get transient(): boolean {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

/** messageOf returns the text of anything that was thrown. */
export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

/** keyName names the session's key in localStorage. Clusters behind one proxy share an origin, so it contains the path. */
export const keyName = `mezzo.key:${location.pathname}`;
let unsavedKey: string | undefined; // used if the browser blocks storage

// A session is a cookie and this key. The value "none" keeps the browser from asking for a password itself.
function key(): string {
  try {
    return unsavedKey ?? localStorage.getItem(keyName) ?? "none";
  } catch {
    return "none";
  }
}

/** setKey stores the key of a new session, or forgets the key. */
export function setKey(next?: string): void {
  try {
    if (next) localStorage.setItem(keyName, next);
    else localStorage.removeItem(keyName);
  } catch {
    unsavedKey = next;
  }
}

/** refusals counts the answers with status 401. The session checks itself after each. */
export const refusals = new Store(0);

/** keyedURL returns an absolute URL with the session's key, for downloads. Don't show it to the user. */
export const keyedURL = (path: string, params?: Params) => new URL(path + queryString({ ...params, mezzo_key: key() }), location.href).href;

/** socketURL is keyedURL for a WebSocket. */
export const socketURL = (path: string, params?: Params) => keyedURL(path, params).replace(/^http/, "ws");

/** request is fetch with the session. It throws an ApiError unless the status is 2xx. Without init.signal, it gives up after 30 s. */
export async function request(path: string, params?: Params, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  headers.set("Mezzo-Key", key());
  if (!headers.has("Accept")) headers.set("Accept", "application/json");
  let response: Response;
  try {
    response = await fetch(path + queryString(params), {
      cache: "no-store",
      ...init,
      headers,
      signal: init.signal ?? AbortSignal.timeout(30_000),
    });
  } catch {
    throw new ApiError(0, "The master does not answer.");
  }
  syncClock(response.headers.get("Date"));
  if (response.ok) return response;
  if (response.status === 401 && path !== "session") refusals.set(refusals.get() + 1);
  throw new ApiError(response.status, (await reasonOf(response)).slice(0, 2000) || `The master answered with status ${response.status}.`);
}

/** reasonOf returns the explanation in a refusal: the problems that mezzo's own API lists, or else the text. */
async function reasonOf(response: Response): Promise<string> {
  const type = response.headers.get("Content-Type") ?? "";
  try {
    if (type.includes("html")) return ""; // a proxy's error page
    if (!type.includes("json")) return (await response.text()).trim();
    const { problems }: { problems: { message: string }[] } = await response.json();
    return problems.map((problem) => problem.message).join("; ");
  } catch {
    return "";
  }
}

/** get returns the JSON at path. */
export async function get<T>(path: string, params?: Params, signal?: AbortSignal): Promise<T> {
  return (await request(path, params, { signal })).json();
}

/** post sends body as JSON. It returns the JSON of the answer, or undefined if the answer is empty. */
export async function post<T = undefined>(path: string, body: unknown, params?: Params): Promise<T> {
  const response = await request(path, params, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(body),
  });
  const text = await response.text();
  return text ? JSON.parse(text) : (undefined as T);
}
