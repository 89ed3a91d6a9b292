import { amounts, plural } from "../lib/format";

interface Reserved {
  cpus: number;
  mem_bytes: number;
}

/**
 * freedText says what a service frees if it keeps so many of its replicas. reserved has an entry for each replica that has a task.
 * The others go first, and free nothing. Tasks may differ in size, and the scheduler chooses among them, so the text may be a range.
 */
export function freedText(reserved: Reserved[], keep: number): string {
  const n = reserved.length - keep;
  if (n <= 0) return "No task stops.";
  const sum = (sign: number) => {
    const of = (field: keyof Reserved) => {
      const sorted = reserved.map((r) => r[field]).sort((a, b) => sign * (a - b));
      return sorted.slice(0, n).reduce((a, b) => a + b);
    };
    return amounts({ cpus: of("cpus"), mem_bytes: of("mem_bytes") });
  };
  const [least, most] = [sum(1), sum(-1)];
  return `It stops ${plural(n, "replica")}, and frees ${least === most ? least : `at least ${least} and at most ${most}`}.`;
}
