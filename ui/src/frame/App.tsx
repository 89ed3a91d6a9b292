import "./frame.css";
import type { ComponentChildren } from "preact";
import { useEffect, useErrorBoundary, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useFailure } from "../api/answer";
import { messageOf } from "../api/http";
import { logOut, type Session, unreachable, useSession } from "../api/session";
import { Empty, Loading, Notice, Page } from "../components";
import { pageTitle } from "../components/Page";
import { href, useRoute } from "../lib/router";
import { useStore } from "../lib/store";
import { ConnectionBanner } from "./Connection";
import { Header } from "./Header";
import { Help } from "./Help";
import { type Overlay, useKeys } from "./keys";
import { Login } from "./Login";
import { Search } from "./Search";
import { sections } from "./sections";

export function App() {
  const session = useSession();
  const problem = useStore(unreachable);
  if (session?.login_required) return <Login session={session} />;
  if (session) return <Frame session={session} />;
  return (
    <main>
      {problem ? (
        <Page title="Waiting for a master">
          <Empty title={problem}>
            The web UI keeps trying. An operator can see which masters are up, and which one is the leader, with{" "}
            <code>mezzo admin replog status</code>.
          </Empty>
        </Page>
      ) : (
        <Loading />
      )}
    </main>
  );
}

function Frame({ session }: { session: Session }) {
  const { path } = useRoute();
  const [name = "", ...rest] = path;
  const View = sections.find((s) => s.name === name)?.View ?? Unknown;
  const [overlay, setOverlay] = useState<Overlay>();
  const [logOutError, setLogOutError] = useState<unknown>();
  const logOutProblem = useFailure(logOutError);
  const close = () => setOverlay(undefined);
  const main = useRef<HTMLElement>(null);
  const place = href(path);
  useKeys(setOverlay);
  useLayoutEffect(() => {
    scrollTo(0, 0);
    // Keyboards and screen readers continue on the new page, unless it took the focus itself.
    if (!main.current?.contains(document.activeElement)) main.current?.focus({ preventScroll: true });
  }, [place]);
  return (
    <>
      <Title cluster={session.cluster} />
      <Header session={session} current={name} open={setOverlay} onLogOut={() => logOut().catch(setLogOutError)} />
      <main ref={main} tabIndex={-1}>
        <ConnectionBanner />
        {logOutProblem && (
          <Notice tone="bad" title="You are still logged in">
            {logOutProblem}
          </Notice>
        )}
        {name === "" && session.warning && <Notice>{session.warning}</Notice>}
        <Boundary key={name} place={place}>
          <View path={rest} />
        </Boundary>
      </main>
      {overlay === "search" && <Search onClose={close} />}
      {overlay === "help" && <Help onClose={close} />}
    </>
  );
}

function Title({ cluster }: { cluster: string }) {
  const title = useStore(pageTitle);
  useEffect(() => {
    document.title = [title, cluster || "mezzo"].filter(Boolean).join(" · ");
  }, [title, cluster]);
  return null;
}

/** Boundary keeps the navigation working if a page throws an error. */
function Boundary({ place, children }: { place: string; children: ComponentChildren }) {
  const [error, reset] = useErrorBoundary((thrown) => console.error(thrown));
  useEffect(() => void (error && reset()), [place]);
  if (!error) return <>{children}</>;
  return (
    <Page title="This page failed">
      <Empty title={messageOf(error)}>Reload the page: the masters may have been upgraded. If it fails again, please report a bug.</Empty>
    </Page>
  );
}

function Unknown() {
  return (
    <Page title="No such page">
      <Empty title="This address leads nowhere">
        Go to the <a href="#/">overview</a>, or press <kbd>/</kbd> to search.
      </Empty>
    </Page>
  );
}
