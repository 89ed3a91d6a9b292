import type { Service, Size } from "../api/services";
import { Command, Section, Table } from "../components";
import { cpus, megabytes } from "../lib/format";

/** Sizing shows the size of a task, beside the one that its measured usage suggests. */
export function Sizing({ service: { size, recommended, desired } }: { service: Service }) {
  const rows: [string, Size][] = [[size.automatic ? "Automatic" : "Configured", size]];
  if (recommended) rows.push(["Recommended", recommended]);
  const freed = (field: "cpus" | "mem_mb") => (size[field] - (recommended ?? size)[field]) * Math.max(desired, 1);
  const effects = [effect(freed("cpus"), (n) => `${cpus(n)} CPUs`), effect(freed("mem_mb"), megabytes)].filter(Boolean);
  return (
    <Section title="Size of the next task">
      <Table
        label="sizes"
        rows={rows}
        rowKey={([name]) => name}
        columns={[
          { title: "Size", cell: ([name]) => name },
          { title: "CPUs", kind: "number", cell: ([, s]) => cpus(s.cpus) },
          { title: "CPU limit", kind: "number", wide: true, cell: ([, s]) => cpus(s.cpu_limit) },
          { title: "Memory", kind: "number", cell: ([, s]) => megabytes(s.mem_mb) },
          { title: "Memory limit", kind: "number", wide: true, cell: ([, s]) => megabytes(s.mem_limit_mb) },
        ]}
      />
      {recommended && effects.length > 0 && (
        <>
          <p class="muted">
            Over all replicas, the recommended size {effects.join(", and ")}. Put this under <code>deploy.resources</code> in the Compose
            file, and keep any limits above it:
          </p>
          <Command text={`reservations: {cpus: "${recommended.cpus}", memory: ${Math.ceil(recommended.mem_mb)}M}`} />
        </>
      )}
      {!recommended && (
        <p class="muted">
          {size.automatic ? "mezzo chooses it from the measured usage." : "A recommendation appears once enough usage is measured."}
        </p>
      )}
    </Section>
  );
}

const effect = (freed: number, format: (n: number) => string) =>
  Math.abs(freed) > 0.0005 && (freed > 0 ? `frees ${format(freed)}` : `needs ${format(-freed)} more`);
