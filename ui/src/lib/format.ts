// Formats of numbers and times.

/** What the page shows for a value that is not known. */
export const none = "–";

type Maybe = number | null | undefined;
export type Format = (value: Maybe) => string;

const known = (value: Maybe): value is number => typeof value === "number" && Number.isFinite(value);
const digits = [0, 1, 2, 3].map((n) => new Intl.NumberFormat("en-US", { maximumFractionDigits: n }));
const round = (value: number, n: number) => digits[n]?.format(value) ?? "";
const short = (value: number) => round(value, value >= 100 ? 0 : value >= 10 ? 1 : 2);

/** count returns "12,345". */
export const count: Format = (n) => (known(n) ? round(n, 0) : none);

/** plural returns "1 task" or "2 tasks". */
export const plural = (n: number, noun: string, many = `${noun}s`) => `${count(n)} ${n === 1 ? noun : many}`;

/** cpus returns "0.004", "0.25", "12.5" or "1,200". */
export const cpus: Format = (n) => (known(n) ? (n < 0.1 ? round(n, 3) : short(n)) : none);

const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** bytes returns "512 B" or "1.5 GiB". */
export const bytes: Format = (n) => {
  if (!known(n)) return none;
  if (n === 0) return "0";
  // What would round to "1,024 MiB" is "1 GiB".
  const power = Math.min(Math.max(Math.floor(Math.log2(Math.abs(n) * 1.0005) / 10), 0), units.length - 1);
  const value = n / 1024 ** power;
  return `${round(value, value >= 100 ? 0 : 1)}\u00a0${units[power]}`;
};

/** megabytes formats an amount of the resources mem and disk, whose unit is MiB. */
export const megabytes: Format = (n) => (known(n) ? bytes(n * 2 ** 20) : none);

/** percent returns "42%" for 0.42. */
export const percent: Format = (ratio) => (known(ratio) ? `${round(ratio * 100, ratio < 0.1 ? 1 : 0)}%` : none);

/** amounts returns "2 CPUs, 1 GiB memory", without the resources that are zero; "" if all are. */
export function amounts(a: { cpus: number; mem_bytes: number; disk_bytes?: number; gpus?: number }): string {
  const parts = [
    a.cpus && `${cpus(a.cpus)} ${a.cpus === 1 ? "CPU" : "CPUs"}`,
    a.mem_bytes && `${bytes(a.mem_bytes)} memory`,
    a.disk_bytes && `${bytes(a.disk_bytes)} disk`,
    a.gpus && plural(a.gpus, "GPU"),
  ];
  return parts.filter(Boolean).join(", ");
}

/** capital returns text with a capital first letter. Use it only for the web UI's own words: a message of the API may begin with a name. */
export const capital = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

/** duration returns "45s", "12m", "3h 5m", "2d 4h" or "3y" for a number of seconds. */
export const duration: Format = (seconds) => {
  if (!known(seconds)) return none;
  const s = Math.max(0, Math.floor(seconds));
  const pair = (big: number, bigUnit: string, small: number, smallUnit: string) =>
    Math.floor(big) + bigUnit + (small >= 1 ? ` ${Math.floor(small)}${smallUnit}` : "");
  if (s < 60) return `${s}s`;
  if (s < 3600) return `${Math.floor(s / 60)}m`;
  if (s < 86400) return pair(s / 3600, "h", (s % 3600) / 60, "m");
  if (s >= 365 * 86400) return `${Math.floor(s / (365 * 86400))}y`;
  return pair(s / 86400, "d", (s % 86400) / 3600, "h");
};

/** Moment is a time as the APIs send it: RFC 3339, or Unix seconds. */
export type Moment = string | number | null | undefined;

/** unix returns a moment in Unix seconds, or undefined if it is not set. */
export function unix(at: Moment): number | undefined {
  const seconds = typeof at === "string" ? Date.parse(at) / 1000 : at;
  return known(seconds) && seconds > 0 && seconds < 1e11 ? seconds : undefined;
}

const two = (n: number) => String(n).padStart(2, "0");

/** clock returns the local time, as "14:05:09". */
export function clock(at: Moment): string {
  const seconds = unix(at);
  if (seconds === undefined) return none;
  const d = new Date(seconds * 1000);
  return `${two(d.getHours())}:${two(d.getMinutes())}:${two(d.getSeconds())}`;
}

/** dateTime returns the local date and time, as "2026-12-26 14:05:09". */
export function dateTime(at: Moment): string {
  const seconds = unix(at);
  if (seconds === undefined) return none;
  const d = new Date(seconds * 1000);
  return `${d.getFullYear()}-${two(d.getMonth() + 1)}-${two(d.getDate())} ${clock(seconds)}`;
}

/** words turns a constant of the API into words: "TASK_GONE_BY_OPERATOR" becomes "gone by operator". */
export function words(constant: string): string {
  return constant
    .replace(/^(TASK|REASON)_/, "")
    .replaceAll("_", " ")
    .toLowerCase();
}

/** shell returns a command line. It quotes the arguments, so that a hostile name can't add a command to what the user pastes. */
export function shell(...args: (string | number)[]): string {
  return args.map((arg) => quote(String(arg))).join(" ");
}

function quote(arg: string): string {
  if (/^[\w@%+=:,./-]+$/.test(arg)) return arg;
  // A terminal acts on pasted control characters even between quotes, and fish reads a backslash between them as an escape.
  return `'${arg.replace(/\p{Cc}/gu, "?").replace(/['\\]/g, "'\\$&'")}'`;
}
