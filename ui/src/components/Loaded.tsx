import type { ComponentChildren } from "preact";
import type { Live } from "../api/live";
import { capital } from "../lib/format";
import { Page } from "./Page";
import { Empty, Loading } from "./States";

interface Props<T> {
  live: Live<T>;
  /** What is loaded, such as "agent". */
  what: string;
  /** Set it if the children are a whole Page. A failure then gets a Page too. */
  page?: boolean;
  children: (data: T) => ComponentChildren;
}

/** Loaded renders its children once the data is there. Until then it shows why it is not. */
export function Loaded<T>({ live: { data, error }, what, page, children }: Props<T>) {
  if (data !== undefined) return <>{children(data)}</>;
  if (!error) return <Loading what={what} />;
  const failure =
    error.status === 404 ? (
      <Empty title={`No such ${what}`}>
        It may be gone, or you may lack the permission to see it. Press <kbd>/</kbd> to search.
      </Empty>
    ) : (
      <Empty title={`Can't show the ${what}`}>
        {error.message.replace(/\.?$/, ".")} {error.transient && "The web UI keeps trying."}
      </Empty>
    );
  return page ? <Page title={capital(what)}>{failure}</Page> : failure;
}
