import { useState } from "preact/hooks";
import { useAnswer } from "../api/answer";
import { messageOf } from "../api/http";
import type { TaskRef } from "../api/relay";
import { Age, type Column, Empty, Loading, LocalTable, Notice } from "../components";
import type { Params } from "../lib/address";
import { bytes } from "../lib/format";
import { useParam } from "../lib/router";
import { plain, visible } from "../logs/ansi";
import { downloadURL, type Entry, type Opened, open, type Place, previewBytes, typeOf } from "./places";
import "./files.css";

interface Props {
  task: TaskRef;
  /** Why the user can't see the container's files, if that is so. */
  closed?: string;
  /** Whether the user may see the sandbox. */
  sandbox: boolean;
  /** Returns the link to this tab with other parameters. */
  link: (params: Params) => string;
}

/** "Sandbox" is a word of Mesos. */
const names = { container: "container", sandbox: "output directory" };

const join = (dir: string, name: string) => (dir ? `${dir.replace(/\/$/, "")}/${name}` : name);

/** Files browses a task's container or its sandbox. It shows a file only as text, whatever its name or content suggests. */
export function Files({ task, closed, sandbox, link }: Props) {
  const [asked] = useParam("path");
  const [chosen] = useParam("in", asked && "sandbox");
  const place: Place = closed || (chosen === "sandbox" && sandbox) ? "sandbox" : "container";
  const path = chosen && chosen !== place ? "" : asked; // a path of one place means nothing in the other
  const [reloads, setReloads] = useState(0);
  const key = JSON.stringify([task.agent, task.framework, task.task, place, path, reloads]);
  const { data, error, pending } = useAnswer(key, () => open(task, place, path));
  const shown = pending ? undefined : data;
  const here = shown?.path ?? path;
  const linkTo = (to: string) => link({ in: place, path: to });
  const download = (file: string) => downloadURL(task, place, file);
  const parts = here.split("/").filter(Boolean);
  const root = place === "container" ? "/" : "";
  return (
    <div class="stack">
      <p class="muted">
        {place === "container" ? (
          <>
            The files of the container, with its volumes, as the task's user sees them.{" "}
            {sandbox && <a href={link({ in: "sandbox" })}>Show the output directory</a>}
          </>
        ) : (
          <>The task's output directory, which outlasts the task. {closed ?? <a href={link({})}>Show the container</a>}</>
        )}
      </p>
      <div class="toolbar">
        <nav class="file-path mono" aria-label="Path">
          {[names[place], ...parts].map((part, i) => (
            <a key={i} href={linkTo(root + parts.slice(0, i).join("/"))} aria-current={i === parts.length ? "location" : undefined}>
              {visible(part)}
            </a>
          ))}
        </nav>
        <span class="buttons end">
          {shown?.content && (
            <span class="muted">{bytes(shown.content.length < previewBytes ? shown.content.length : shown.file?.size)}</span>
          )}
          <button type="button" onClick={() => setReloads(reloads + 1)}>
            Refresh
          </button>
          {shown?.content && (
            <a class="button" href={download(path)} download>
              Download
            </a>
          )}
        </span>
      </div>
      {pending && <Loading what="files" />}
      {!pending && error !== undefined && <Notice title="This path can't be read">{messageOf(error)}</Notice>}
      {shown?.file && <Preview file={shown.file} content={shown.content} place={place} />}
      {shown?.more && <Notice>This directory has more entries than the web UI can list.</Notice>}
      {shown?.files && (
        <LocalTable
          label="files"
          rows={shown.files}
          columns={columns(place, (file) => download(join(here, file.name)))}
          text={(file) => file.name}
          rowKey={(file) => file.name}
          rowHref={(file) => (["file", "directory"].includes(typeOf(file) ?? "") ? linkTo(join(here, file.name)) : undefined)}
          empty={<Empty title="This directory is empty" />}
        />
      )}
    </div>
  );
}

const deadEnd = (place: Place) => (place === "container" ? "leads nowhere" : "leads nowhere in the output directory");

const columns = (place: Place, download: (file: Entry) => string): Column<Entry>[] => [
  {
    title: "Name",
    cell: (file) => (
      <>
        {visible(file.name) + (typeOf(file) === "directory" ? "/" : "")}
        {file.target && <span class="muted"> → {visible(file.target)}</span>}
      </>
    ),
  },
  {
    title: "Size",
    kind: "number",
    cell: (file) =>
      typeOf(file) === "file" ? bytes(file.size) : <span class="muted">{typeOf(file) ?? (file.target ? deadEnd(place) : file.type)}</span>,
  },
  { title: "Changed", kind: "number", wide: true, cell: (file) => <Age at={file.modified} ago /> },
  { title: "Mode", wide: true, cell: (file) => <span class="mono muted">{file.mode}</span> },
  { title: "User", wide: true, cell: (file) => file.user },
  {
    title: "Save",
    cell: (file) =>
      typeOf(file) === "file" && (
        <a href={download(file)} download>
          Download
        </a>
      ),
  },
];

function Preview({ file, content, place }: { file: Entry; content: Opened["content"]; place: Place }) {
  if (!content) return <Empty title={typeOf(file) ? "This is a device, a pipe or a socket" : `This link ${deadEnd(place)}`} />;
  if (!content.length) return <Empty title="This file is empty" />;
  if (content.includes(0)) return <Empty title="This file is not text">Download it to look at it.</Empty>;
  const text = plain(new TextDecoder().decode(content).replace(/\r\n?/g, "\n"));
  return (
    <>
      {content.length === previewBytes && file.size !== previewBytes && (
        <Notice>These are the first {bytes(previewBytes)}. The download has the whole file.</Notice>
      )}
      <pre class="file-text card">{text}</pre>
    </>
  );
}
