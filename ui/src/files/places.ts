// The two places in which a task has files, and the requests that read them.

import { get, keyedURL, request } from "../api/http";
import type { TaskRef } from "../api/relay";

/** A container has the image's files and the volumes. The sandbox has the output, and outlasts the task. */
export type Place = "container" | "sandbox";

export interface Entry {
  name: string;
  type: "file" | "directory" | "link" | "other";
  size: number;
  /** Unix seconds. */
  modified: number;
  mode: string;
  user: string;
  /** The text of a link, and the type of the file at its end, if that can be reached. */
  target?: string;
  leads_to?: Entry["type"];
}

/** Opened is a directory with its entries, or a file with the start of its content. */
export interface Opened {
  /** In a container it is absolute, and has no links. */
  path: string;
  files?: Entry[];
  more?: boolean;
  file?: Entry;
  content?: Uint8Array;
}

/** The bytes of a file that the page shows. */
export const previewBytes = 256 << 10;

/** typeOf returns what an entry is, or leads to. It is undefined for a link that leads nowhere. */
export const typeOf = (entry: Entry) => (entry.type === "link" ? entry.leads_to : entry.type);

const target = ({ agent, framework, task }: TaskRef, place: Place, what: "files" | "file", path: string) =>
  [`relay/${encodeURIComponent(agent)}/task/${place === "container" ? "container/" : ""}${what}`, { framework, task, path }] as const;

/** downloadURL returns the address of a whole file. */
export const downloadURL = (task: TaskRef, place: Place, path: string) => keyedURL(...target(task, place, "file", path));

/** open reads a path. In a container, the empty path is the task's working directory. */
export async function open(task: TaskRef, place: Place, path: string): Promise<Opened> {
  const list = (dir: string) => get<Opened>(...target(task, place, "files", dir));
  const found = place === "container" ? await list(path) : await findInSandbox(list, path);
  if (found.file) {
    const content = typeOf(found.file) === "file" ? await readStart(task, place, path, found.file) : undefined;
    return { path: found.path, file: found.file, content };
  }
  const rank = (entry: Entry) => (typeOf(entry) === "directory" ? 0 : 1);
  return { ...found, files: found.files?.toSorted((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name)) };
}

/** findInSandbox asks the parent's listing whether a path is a directory, because a sandbox lists nothing else. */
async function findInSandbox(list: (dir: string) => Promise<Opened>, path: string): Promise<Opened> {
  const parts = path.split("/").filter(Boolean);
  const siblings = parts.length ? (await list(parts.slice(0, -1).join("/"))).files : [];
  const file = siblings?.find((entry) => entry.name === parts.at(-1));
  return { ...(file && typeOf(file) !== "directory" ? { file } : await list(path)), path };
}

/** readStart returns at most previewBytes from the start of a file. */
async function readStart(task: TaskRef, place: Place, path: string, { size }: Entry): Promise<Uint8Array> {
  // An empty file has no range. A container, or a proxy, ignores the range, so the page stops reading by itself.
  const headers = { Accept: "*/*", ...(size > previewBytes && { Range: `bytes=0-${previewBytes - 1}` }) };
  const reader = (await request(...target(task, place, "file", path), { headers })).body?.getReader();
  const bytes = new Uint8Array(previewBytes);
  let length = 0;
  while (reader && length < previewBytes) {
    const { value } = await reader.read();
    if (!value) return bytes.subarray(0, length);
    bytes.set(value.subarray(0, previewBytes - length), length);
    length = Math.min(previewBytes, length + value.length);
  }
  await reader?.cancel();
  return bytes.subarray(0, length);
}
