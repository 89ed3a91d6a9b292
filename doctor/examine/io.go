package examine

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"mezzo/doctor"
	"mezzo/isolator/cgroups2"
	"mezzo/isolator/disks"
)

// examineIO returns the effective I/O settings for the disks of dirs, or nil on a machine without cgroups v2.
func examineIO(dirs []string) *doctor.IOWeights {
	host, err := cgroups2.Probe()
	if err != nil {
		return nil
	}
	w := &doctor.IOWeights{NoController: !slices.Contains(host.Controllers, "io")}
	for _, d := range disks.Host.Under(dirs...) {
		m := d.Mechanism()
		w.Disks = append(w.Disks, doctor.SharedDisk{
			Name: d.Name, Scheduler: d.Scheduler, Mechanism: string(m), Multipath: d.IsMultipath(),
			MasterWeight: unitWeight("mezzo-master.service", m), TasksWeight: unitWeight("mezzo-tasks.service", m),
		})
	}
	return w
}

// unitWeight returns the I/O weight that the kernel uses for a unit in mezzo.slice, or 0 if there is no such unit.
func unitWeight(unit string, m disks.Mechanism) (weight int) {
	file := "io.weight"
	if m == disks.BFQ {
		file = "io.bfq.weight"
	}
	data, _ := os.ReadFile(filepath.Join("/sys/fs/cgroup/mezzo.slice", unit, file))
	_, _ = fmt.Sscanf(string(data), "default %d", &weight)
	return weight
}
