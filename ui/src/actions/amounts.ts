// Amounts of a quota, written as `mezzo roles quota set` takes them.

export type Amounts = Record<string, number>;

const inMiB = (name: string) => name === "mem" || name === "disk";

/** parseAmount returns an amount in the API's unit, or NaN. mem and disk may have a unit, and are in MiB without one. */
export function parseAmount(name: string, text: string): number {
  const [, digits, unit] = /^(\d+\.?\d*|\.\d+)\s*(?:([kmgt])(?:i?b)?)?$/i.exec(text.trim()) ?? [];
  if (digits === undefined || (unit && !inMiB(name))) return Number.NaN;
  const scale = unit ? 1024 ** ("kmgt".indexOf(unit.toLowerCase()) - 1) : 1;
  return Math.round(Number(digits) * scale * 1000) / 1000;
}

/** amountText is the inverse of parseAmount. It does not round. */
export function amountText(name: string, value: number): string {
  if (!inMiB(name) || value === 0) return String(value);
  return value % 1024 === 0 ? `${value / 1024}GiB` : `${value}MiB`;
}

/** amountsText returns, for example, "cpus:2;mem:1GiB". */
export const amountsText = (amounts: Amounts) =>
  Object.entries(amounts)
    .map(([name, value]) => `${name}:${amountText(name, value)}`)
    .join(";");
