import type { Site } from "../api/services";
import { Notice, Prose, Section, Status, Table } from "../components";

/** A list of services shows the problems of this many sites. The page of each service shows its own. */
const maxNotices = 5;

/** SiteLinks shows the addresses of a service's sites. */
export function SiteLinks({ sites = [] }: { sites?: Site[] }) {
  return (
    <>
      {sites.map(({ name }) => (
        <div key={name} class="mono">
          <a class="log-link" href={`https://${name}/`} target="_blank" rel="noreferrer">
            https://{name}
          </a>
        </div>
      ))}
    </>
  );
}

/** SiteNotices says why visitors may not reach some sites, and what to correct. */
export function SiteNotices({ sites = [] }: { sites?: Site[] }) {
  const troubled = sites.filter((site) => site.problems?.length).slice(0, maxNotices);
  return (
    <>
      {troubled.map((site) => (
        <Notice key={site.name} tone={isBroken(site) ? "bad" : "warn"} title={`https://${site.name}`}>
          {site.problems?.map((problem) => (
            <p key={problem}>
              <Prose text={problem} />
            </p>
          ))}
        </Notice>
      ))}
    </>
  );
}

const isBroken = ({ certificate: { state } }: Site) => state === "failed" || state === "expired";

function Certificate({ site }: { site: Site }) {
  const { state, expires, source } = site.certificate;
  if (state !== "valid") return <Status state={state} tone={isBroken(site) ? "bad" : "warn"} />;
  const label = `valid until ${expires?.slice(0, 10)}${source === "acme" ? "" : ` (${source})`}`;
  return <Status state={state} tone={site.problems?.length ? "warn" : "ok"} label={label} />;
}

const requestsText = ({ requests = {} }: Site) =>
  Object.entries(requests)
    .map(([status, count]) => `${status}: ${count}`)
    .join(", ");

/** Sites lists the host names of a service, with their certificates and requests. */
export function Sites({ sites }: { sites?: Site[] }) {
  if (!sites?.length) return null;
  return (
    <Section title="Sites">
      <Table
        label="sites"
        rows={sites}
        rowKey={(site) => site.name}
        columns={[
          { title: "Address", cell: (site) => <SiteLinks sites={[site]} /> },
          { title: "Certificate", cell: (site) => <Certificate site={site} /> },
          { title: "Agents", kind: "number", wide: true, cell: (site) => site.agents },
          { title: "Requests by status", cell: requestsText },
        ]}
      />
    </Section>
  );
}
