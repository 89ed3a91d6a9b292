import { useState } from "preact/hooks";
import { messageOf } from "../api/http";
import type { RoleDetail } from "../api/types";
import { Dialog, Notice } from "../components";
import { useResult } from "../lib/result";
import { Action, Confirm, operatorCall } from "./Action";
import { type Amounts, amountsText, amountText, parseAmount } from "./amounts";
import { commandLine } from "./commands";

type Scalars = Record<string, { value: number }>;

/** Config is a QuotaConfig of the v1 API. UPDATE_QUOTA replaces all of it, so the dialog sends back the fields that it does not know. */
interface Config {
  role: string;
  guarantees?: Scalars;
  limits?: Scalars;
}

const kinds = ["guarantees", "limits"] as const;
type Kind = (typeof kinds)[number];
const nouns = { guarantees: "guarantee", limits: "limit" };

export function QuotaAction({ role }: { role: RoleDetail }) {
  if (!role.may.includes("set_quota") || role.name === "*") return null; // the default role can't have a quota
  return <Action label="Set quota">{(close) => <QuotaDialog role={role} onClose={close} />}</Action>;
}

function QuotaDialog({ role, onClose }: { role: RoleDetail; onClose: () => void }) {
  const { data, error } = useResult(role.name, async (): Promise<Config> => {
    const answer = await operatorCall<{ get_quota?: { status?: { configs?: Config[] } } }>("get_quota");
    return answer.get_quota?.status?.configs?.find((config) => config.role === role.name) ?? { role: role.name };
  });
  if (data) return <QuotaForm role={role} old={data} onClose={onClose} />;
  return error === undefined ? null : (
    <Dialog title={`Quota of ${role.name}`} onClose={onClose}>
      <Notice tone="bad" title="The present quota can't be read">
        {messageOf(error)}
      </Notice>
    </Dialog>
  );
}

function QuotaForm({ role, old, onClose }: { role: RoleDetail; old: Config; onClose: () => void }) {
  const names = [...new Set(["cpus", "mem", "disk", "gpus", ...Object.keys({ ...old.guarantees, ...old.limits })])];
  const [typed, setTyped] = useState<Record<string, string>>({});
  const [force, setForce] = useState(false);
  const before = (kind: Kind, name: string) => old[kind]?.[name]?.value;
  const textOf = (kind: Kind, name: string) => {
    const value = before(kind, name);
    return typed[`${kind} ${name}`] ?? (value === undefined ? "" : amountText(name, value));
  };
  const amounts = (kind: Kind): Amounts =>
    Object.fromEntries(names.filter((name) => textOf(kind, name).trim()).map((name) => [name, parseAmount(name, textOf(kind, name))]));
  const next = { guarantees: amounts("guarantees"), limits: amounts("limits") };

  const changes = kinds.flatMap((kind) => names.filter((name) => next[kind][name] !== before(kind, name)).map((name) => ({ kind, name })));
  const invalid = changes.find(({ kind, name }) => Number.isNaN(next[kind][name]));
  const crossed = names.find((name) => (next.guarantees[name] ?? 0) > (next.limits[name] ?? Infinity));
  const { allocated } = role;
  const consumed: Amounts = role.quota?.consumed ?? { cpus: allocated.cpus, mem: allocated.mem_bytes / 2 ** 20 };
  const exceeded = names.find((name) => (consumed[name] ?? 0) > (next.limits[name] ?? Infinity));

  const scalars = (kind: Kind) => Object.fromEntries(Object.entries(next[kind]).map(([name, value]) => [name, { value }]));
  const removed = kinds.every((kind) => Object.keys(next[kind]).length === 0);
  const config = removed ? { role: role.name } : { ...old, guarantees: scalars("guarantees"), limits: scalars("limits") };
  const run = () => operatorCall("update_quota", { force, quota_configs: [config] });
  const command =
    removed && changes.length
      ? commandLine(["roles", "quota", "rm"], [role.name])
      : commandLine(["roles", "quota", "set"], [role.name], {
          guarantee: amountsText(next.guarantees),
          limit: amountsText(next.limits),
          force,
        });
  const ready = changes.length > 0 && !invalid && !crossed;
  return (
    <Confirm title={`Quota of ${role.name}`} verb="Set quota" command={command} run={ready ? run : undefined} onClose={onClose}>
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
                    value={textOf(kind, name)}
                    onInput={(event) => setTyped({ ...typed, [`${kind} ${name}`]: event.currentTarget.value })}
                  />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {invalid && (
        <Notice>
          The {nouns[invalid.kind]} of {invalid.name} is not an amount. Write 2.5, or for mem and disk also 512MiB or 4GiB.
        </Notice>
      )}
      {crossed && <Notice>The guarantee of {crossed} exceeds its limit.</Notice>}
      {exceeded && (
        <Notice>
          {role.name} already uses more {exceeded} than this limit. It gets no more until it uses less.
        </Notice>
      )}
      {ready && (
        <ul class="consequences">
          {changes.map(({ kind, name }) => {
            const show = (value?: number) => (value === undefined ? "none" : amountText(name, value));
            return (
              <li key={`${kind} ${name}`}>
                The {nouns[kind]} of {name} changes from {show(before(kind, name))} to <b>{show(next[kind][name])}</b>.
              </li>
            );
          })}
        </ul>
      )}
      <label class="check">
        <input type="checkbox" checked={force} onChange={() => setForce(!force)} /> Force: set it even if the cluster can't satisfy it now
      </label>
    </Confirm>
  );
}
