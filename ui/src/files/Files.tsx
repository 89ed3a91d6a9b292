import { useState } from "preact/hooks";
import { messageOf } from "../api/http";
import { type FileInfo, listFiles, readFile, relayURL, type TaskRef } from "../api/relay";
import { Age, type Column, Empty, Loading, LocalTable, Notice } from "../components";
import { bytes } from "../lib/format";
import { useResult } from "../lib/result";
import { useParam } from "../lib/router";
import { plain, visible } from "../logs/ansi";
import "./files.css";

/** The bytes of a file that the page shows. */
const previewBytes = 256 << 10;

interface Props {
  task: TaskRef;
  /** Returns the link to a path of the sandbox. */
  link: (path: string) => string;
}

/** Files browses a sandbox. It shows a file only as text, whatever its name or content suggests. */
export function Files({ task, link }: Props) {
  const parts = useParam("path")[0].split("/").filter(Boolean);
  const [reloads, setReloads] = useState(0);
  const path = parts.join("/");
  const { data, error, pending } = useResult(JSON.stringify([task, path, reloads]), () => open(task, parts));
  const shown = pending ? undefined : data;
  return (
    <div class="stack">
      <div class="toolbar">
        <nav class="file-path mono" aria-label="Path">
          {["files", ...parts].map((part, i) => (
            <a key={i} href={link(parts.slice(0, i).join("/"))} aria-current={i === parts.length ? "location" : undefined}>
              {visible(part)}
            </a>
          ))}
        </nav>
        <span class="buttons end">
          {shown?.file && <span class="muted">{bytes(shown.file.size)}</span>}
          <button type="button" onClick={() => setReloads(reloads + 1)}>
            Refresh
          </button>
          {shown?.file && (
            <a class="button" href={relayURL(task, "file", { path })} download>
              Download
            </a>
          )}
        </span>
      </div>
      {pending && <Loading what="files" />}
      {!pending && error !== undefined && <Notice title="This path can't be read">{messageOf(error)}</Notice>}
      {shown?.file && <Preview size={shown.file.size} content={shown.content} />}
      {shown?.more && <Notice>This directory has more entries than the web UI can list.</Notice>}
      {shown?.files && (
        <LocalTable
          label="files"
          rows={shown.files}
          columns={columns(task, parts)}
          text={(file) => file.name}
          rowKey={(file) => file.name}
          rowHref={(file) => (file.type === "other" ? undefined : link([...parts, file.name].join("/")))}
          empty={<Empty title="This directory is empty" />}
        />
      )}
    </div>
  );
}

interface Opened {
  files?: FileInfo[];
  more?: boolean;
  file?: FileInfo;
  content?: Uint8Array;
}

/** open reads a directory or the start of a file. The parent's listing tells which of them the path is. */
async function open(task: TaskRef, parts: string[]): Promise<Opened> {
  const path = parts.join("/");
  const siblings = parts.length ? (await listFiles(task, parts.slice(0, -1).join("/"))).files : [];
  const file = siblings.find((entry) => entry.name === parts.at(-1));
  if (file && file.type !== "directory") return { file, content: file.size ? await readFile(task, path, previewBytes) : undefined };
  const { files, more } = await listFiles(task, path);
  const rank = (entry: FileInfo) => (entry.type === "directory" ? 0 : 1);
  return { more, files: files.toSorted((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name)) };
}

const columns = (task: TaskRef, parts: string[]): Column<FileInfo>[] => [
  { title: "Name", cell: (file) => visible(file.name) + (file.type === "directory" ? "/" : "") },
  { title: "Size", kind: "number", cell: (file) => (file.type === "file" ? bytes(file.size) : <span class="muted">{file.type}</span>) },
  { title: "Changed", kind: "number", wide: true, cell: (file) => <Age at={file.modified} ago /> },
  { title: "Mode", wide: true, cell: (file) => <span class="mono muted">{file.mode}</span> },
  { title: "User", wide: true, cell: (file) => file.user },
  {
    title: "Save",
    cell: (file) =>
      file.type === "file" && (
        <a href={relayURL(task, "file", { path: [...parts, file.name].join("/") })} download>
          Download
        </a>
      ),
  },
];

function Preview({ size, content }: { size: number; content?: Uint8Array }) {
  if (!content?.length) return <Empty title="This file is empty" />;
  if (content.includes(0)) return <Empty title="This file is not text">Download it to look at it.</Empty>;
  const text = plain(new TextDecoder().decode(content).replace(/\r\n?/g, "\n"));
  return (
    <>
      {size > previewBytes && <Notice>These are the first {bytes(previewBytes)}. The download has the whole file.</Notice>}
      <pre class="file-text card">{text}</pre>
    </>
  );
}
