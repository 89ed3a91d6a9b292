import { useState } from "preact/hooks";
import { useLive } from "../api/live";
import type { QuotaPlan, RoleDetail } from "../api/types";
import { Notice } from "../components";
import { Action, Confirm, operatorCall } from "./Action";
import { type Amounts, amountsText, amountText, parseAmount } from "./amounts";
import { commandLine } from "./commands";

const kinds = ["guarantees", "limits"] as const;
type Kind = (typeof kinds)[number];
const nouns = { guarantees: "guarantee", limits: "limit" };

type Quota = Record<Kind, Amounts>;

/** Edit is one amount that the user has changed. A value that is undefined removes it. */
interface Edit {
  kind: Kind;
  name: string;
  value?: number;
}

/** Config is a QuotaConfig of the v1 API. */
type Config = { role: string } & Partial<Record<Kind, Record<string, { value: number }>>>;

const mapValues = <A, B>(all: Record<string, A> | undefined, f: (value: A) => B) =>
  Object.fromEntries(Object.entries(all ?? {}).map(([name, value]) => [name, f(value)]));

function edited(quota: Quota, edits: Edit[]): Quota {
  const next = { guarantees: { ...quota.guarantees }, limits: { ...quota.limits } };
  for (const { kind, name, value } of edits) {
    if (value === undefined) delete next[kind][name];
    else next[kind][name] = value;
  }
  return next;
}

/** save applies edits to the quota that the role has now. UPDATE_QUOTA replaces all of it, so the master must check that it is still that one. */
async function save(role: string, edits: Edit[], force: boolean): Promise<void> {
  const answer = await operatorCall<{ get_quota?: { status?: { configs?: Config[] } } }>("get_quota");
  const old = answer.get_quota?.status?.configs?.find((config) => config.role === role) ?? { role };
  const amounts = (kind: Kind) => mapValues(old[kind], ({ value }) => value);
  const next = edited({ guarantees: amounts("guarantees"), limits: amounts("limits") }, edits);
  const scalars = (kind: Kind) => mapValues(next[kind], (value) => ({ value }));
  const config: Config = { role, guarantees: scalars("guarantees"), limits: scalars("limits") };
  await operatorCall("update_quota", { force, quota_configs: [config], expected_configs: [old] });
}

/** quotaCommand names only the kinds that change, because the command keeps the other one. */
function quotaCommand(role: string, next: Quota, edits: Edit[], force: boolean): string {
  if (edits.length > 0 && kinds.every((kind) => Object.keys(next[kind]).length === 0)) return commandLine(["roles", "quota", "rm"], [role]);
  const flag = (kind: Kind) => (edits.length === 0 || edits.some((edit) => edit.kind === kind) ? amountsText(next[kind]) : undefined);
  return commandLine(["roles", "quota", "set"], [role], { guarantee: flag("guarantees"), limit: flag("limits"), force });
}

export function QuotaAction({ role }: { role: RoleDetail }) {
  return (
    // The default role can't have a quota.
    <Action label="Set quota" offered={role.may.includes("set_quota") && role.name !== "*"}>
      {(close) => <QuotaDialog role={role} onClose={close} />}
    </Action>
  );
}

/** QuotaDialog follows the role, so a field that the user has not touched shows what a colleague sets meanwhile. */
function QuotaDialog({ role, onClose }: { role: RoleDetail; onClose: () => void }) {
  const [typed, setTyped] = useState<Record<Kind, Record<string, string>>>({ guarantees: {}, limits: {} });
  const [wantsForce, setWantsForce] = useState(false);
  const old: Quota = { guarantees: role.quota?.guarantee ?? {}, limits: role.quota?.limit ?? {} };
  const consumed = role.quota?.consumed ?? role.consumed ?? {};
  const others = Object.keys({ ...old.guarantees, ...old.limits, ...typed.guarantees, ...typed.limits });
  const names = [...new Set(["cpus", "mem", "disk", "gpus", ...others.sort()])];
  const show = (name: string, value: number | undefined, none: string) => (value === undefined ? none : amountText(name, value));

  const edits = kinds
    .flatMap((kind) =>
      Object.entries(typed[kind]).map(([name, text]) => ({ kind, name, value: text.trim() ? parseAmount(name, text) : undefined })),
    )
    .filter(({ kind, name, value }) => value !== old[kind][name]);
  const invalid = edits.find(({ value }) => Number.isNaN(value));
  const next = edited(old, edits);
  const plain = (kind: Kind) =>
    Object.entries(next[kind])
      .map((pair) => pair.join(":"))
      .join(";");
  const asks = edits.length > 0 && !invalid;
  const query = { id: role.name, guarantees: plain("guarantees"), limits: plain("limits") };
  const { data: plan, error } = useLive<QuotaPlan>(asks ? "views/quota-plan" : undefined, query);
  // Without a plan, only the master's answer tells whether force is needed.
  const mayForce = !!plan?.needs_force || !!error;
  const force = wantsForce && mayForce;

  const obstacle = () => {
    if (invalid)
      return `The ${nouns[invalid.kind]} of ${invalid.name} is not an amount. Write 2.5, or for mem and disk also 512MiB or 4GiB.`;
    if (edits.length === 0) return "Change an amount first.";
    if (!plan && !error) return "Waiting for the leader's plan.";
    if (plan?.refusal && !force) return plan.needs_force ? "Change the amounts, or choose Force." : "Change the amounts.";
    return undefined;
  };
  return (
    <Confirm
      title={`Quota of ${role.name}`}
      verb="Set quota"
      command={quotaCommand(role.name, invalid ? old : next, edits, force)}
      run={() => save(role.name, edits, force)}
      obstacle={obstacle()}
      onClose={onClose}
    >
      <p>The guarantee is kept for {role.name}, and for all below it. The limit is the most that they may use: 0 allows none.</p>
      <table class="quota-form">
        <thead>
          <tr>
            {["Resource", "In use", "Guarantee", "Limit"].map((title) => (
              <th key={title} scope="col">
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {names.map((name) => (
            <tr key={name}>
              <th scope="row">{name}</th>
              <td>{amountText(name, consumed[name] ?? 0)}</td>
              {kinds.map((kind) => (
                <td key={kind}>
                  <input
                    aria-label={`${name} ${nouns[kind]}`}
                    aria-invalid={Number.isNaN(next[kind][name])}
                    placeholder={kind === "limits" ? "unlimited" : "none"}
                    value={typed[kind][name] ?? show(name, old[kind][name], "")}
                    onInput={(event) => setTyped({ ...typed, [kind]: { ...typed[kind], [name]: event.currentTarget.value } })}
                  />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {asks && (
        <ul class="consequences">
          {edits.map(({ kind, name, value }) => (
            <li key={`${kind} ${name}`}>
              The {nouns[kind]} of {name} changes from {show(name, old[kind][name], "none")} to <b>{show(name, value, "none")}</b>.
            </li>
          ))}
        </ul>
      )}
      {plan?.refusal && (
        <Notice title={plan.needs_force ? "The master refuses this without Force" : "The master would refuse this"}>{plan.refusal}</Notice>
      )}
      {error && <Notice title="It is unknown whether the master accepts this">{error.message}</Notice>}
      {mayForce && (
        <label class="check">
          <input type="checkbox" checked={force} onChange={() => setWantsForce(!force)} /> Force: set it anyway. Running tasks continue.
        </label>
      )}
    </Confirm>
  );
}
