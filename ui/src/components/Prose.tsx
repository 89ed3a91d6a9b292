import type { ComponentChildren } from "preact";

/** abridge shortens the digests of images, which would push the cause of a failure out of sight. */
const abridge = (text: string) => text.replace(/\b(sha256:[0-9a-f]{12})[0-9a-f]{52}\b/g, "$1…");

/** Prose shows a sentence of the API, in which commands are between backticks. A command stays whole, so that it can be pasted. */
export function Prose({ text }: { text: string }) {
  return <>{text.split(/`([^`]+)`/).map((part, i) => (i % 2 ? <code key={i}>{part}</code> : abridge(part)))}</>;
}

/** prose shows the strings among the children of a component as Prose. */
export function prose(children: ComponentChildren): ComponentChildren {
  if (Array.isArray(children)) return children.map(prose);
  return typeof children === "string" && children ? <Prose text={children} /> : children;
}

/** RowNote is a message below a name in a table. It wraps, because the end of a message usually has the cause. */
export function RowNote({ text }: { text?: string | false }) {
  return text ? <span class="row-note whole">{prose(text)}</span> : null;
}

/** Labels lists keys with their values. */
export function Labels({ labels }: { labels: { key: string; value: string }[] }) {
  return (
    <ul class="labels">
      {labels.map(({ key, value }, i) => (
        <li key={i}>
          <span class="muted">{key}</span> {value}
        </li>
      ))}
    </ul>
  );
}
