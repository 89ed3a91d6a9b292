import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import { go } from "../lib/router";
import { prose } from "./Prose";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** The value of the parameter `sort` that a click on the title selects; "-cpu" starts with the largest. */
  sort?: string;
  /** number: aligned right. usage: room for a UsageBar. text: a message that takes the remaining width and wraps. */
  kind?: "number" | "usage" | "text";
  /** Hides the column on phones. */
  wide?: boolean;
}

export interface TableProps<T> {
  /** What the rows are, in the plural, such as "agents". */
  label: string;
  columns: Column<T>[];
  rowKey: (row: T) => string;
  /** The page of a row. The first cell becomes the link, so it must contain none. The keys j and k move between these links. */
  rowHref?: (row: T) => string | undefined;
}

interface Props<T> extends TableProps<T> {
  rows: readonly T[];
  sort?: string;
  onSort?: (sort: string) => void;
}

const classOf = <T,>(column: Column<T>) => [column.kind && `cell-${column.kind}`, column.wide && "wide"].filter(Boolean).join(" ");
const reverse = (sort: string) => (sort.startsWith("-") ? sort.slice(1) : `-${sort}`);

/** Table shows the given rows. LiveTable adds a filter, pages and updates. */
export function Table<T>({ label, columns, rows, rowKey, rowHref, sort = "", onSort }: Props<T>) {
  const body = useRef<HTMLTableSectionElement>(null);
  // Rows that are sorted by usage change places each second. They keep their places under the pointer, so that a click hits.
  const places = useRef(new Map<string, number>());
  const place = (row: T) => places.current.get(rowKey(row)) ?? -1;
  const hold = matchMedia("(hover: hover)").matches && body.current?.matches(":hover") && rows.every((row) => place(row) >= 0);
  const shown = hold ? rows.toSorted((a, b) => place(a) - place(b)) : rows;
  places.current = new Map(shown.map((row, i) => [rowKey(row), i]));
  return (
    <div class="table card" tabIndex={rowHref ? undefined : 0}>
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map((column) => {
              const first = column.sort;
              const sorted = first && (first === sort || reverse(first) === sort);
              const order = sort.startsWith("-") ? "descending" : "ascending";
              return (
                <th key={column.title} scope="col" class={classOf(column)} aria-sort={sorted ? order : undefined}>
                  {first && onSort ? (
                    <button type="button" onClick={() => onSort(sorted ? reverse(sort) : first)}>
                      {column.title}
                    </button>
                  ) : (
                    column.title
                  )}
                </th>
              );
            })}
          </tr>
        </thead>
        <tbody ref={body}>
          {shown.map((row) => {
            const link = rowHref?.(row);
            return (
              <tr key={rowKey(row)} class={link && "linked"} onClick={link ? (event) => follow(event, link) : undefined}>
                {columns.map((column, i) => (
                  <td key={column.title} class={classOf(column)}>
                    {i === 0 && link ? (
                      <a href={link} data-row>
                        {column.cell(row)}
                      </a>
                    ) : column.kind === "text" ? (
                      prose(column.cell(row))
                    ) : (
                      column.cell(row)
                    )}
                  </td>
                ))}
              </tr>
            );
          })}
        </tbody>
      </table>
    </div>
  );
}

/** follow opens the page of a row, unless the click was on a control or selected text. */
function follow(event: MouseEvent, link: string): void {
  if (event.target instanceof Element && event.target.closest("a, button, input, dialog")) return;
  if (getSelection()?.isCollapsed !== false) go(link);
}
