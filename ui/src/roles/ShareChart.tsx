import { useLive } from "../api/live";
import type { Shares } from "../api/types";
import { Chart, type Series } from "../components";
import { useMesos, useRoleWord } from "../frameworks/mesos";
import { percent } from "../lib/format";

/** useShares returns the shares of the largest roles. Only Mesos frameworks use the role "*". */
export function useShares(): Pick<Shares, "times" | "roles"> {
  const shares = useLive<Shares>("views/shares", { limit: 6 }).data;
  const mesos = useMesos();
  // The order by name keeps each role's colour when one role overtakes another.
  const roles = shares?.roles.filter((r) => mesos || r.role !== "*").toSorted((a, b) => a.role.localeCompare(b.role));
  return { times: shares?.times ?? [], roles: roles ?? [] };
}

/** ShareChart draws the shares of the largest roles. */
export function ShareChart() {
  const { times, roles } = useShares();
  const word = useRoleWord();
  const series = roles.map((r, i): Series => ({ label: r.role, values: r.share, color: `series-${i + 1}`, shape: "line" }));
  return <Chart title={`Share by ${word}`} note="of its dominant resource" times={times} series={series} format={percent} atLeast={0.1} />;
}
