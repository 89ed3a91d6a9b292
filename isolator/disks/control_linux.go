package disks

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
	"mezzo/internal/sorted"
)

// costQoS makes io.cost lower the disk's rate while more than 5 % of its reads or writes take over 10 ms, and otherwise
// raise it. So the kernel's guess of the disk's speed may be too high by a factor of 10, or too low by one of 100.
const costQoS = "enable=1 ctrl=user rpct=95 rlat=10000 wpct=95 wlat=10000 min=10 max=10000"

// record is the content of the file in which Enable notes its changes. With it, a later start can tell its own settings
// from the operator's.
type record struct {
	Boot    string            `json:"boot_id"` // the changes end with this boot
	Changes map[string]change `json:"changes"` // by the name of the disk
}

// load returns the record in file. It is empty if the file is missing, damaged, or from an earlier boot.
func (s System) load(file string) record {
	boot := readText(s.path("proc/sys/kernel/random/boot_id"))
	var r record
	if json.Unmarshal([]byte(readText(file)), &r) != nil || r.Boot != boot || r.Changes == nil {
		return record{Boot: boot, Changes: map[string]change{}}
	}
	return r
}

func (r record) save(file string) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return atomicfile.WriteUnsynced(file, data, 0o600)
}

// Enable switches on a mechanism for a disk that has none, and notes the change in recordFile. It returns the mechanism
// that is now in effect, and whether this or an earlier call of Enable switched that mechanism on.
//
// Errors: errs.Conflict if the disk has no mechanism and must stay as it is; others if the kernel refuses the change.
func (s System) Enable(d Disk, recordFile string) (m Mechanism, ours bool, err error) {
	r := s.load(recordFile)
	earlier := r.Changes[d.Name]
	m = d.Mechanism()
	if m == None {
		var why string
		if m, why = choose(d, earlier, s.schedulerRule()); m == None {
			return None, false, fmt.Errorf("%s: %w", why, errs.Conflict)
		}
	} else if earlier != (change{Mechanism: m, Pending: true}) {
		return m, earlier == change{Mechanism: m}, nil
	}
	note := func(c change) error {
		r.Changes[d.Name] = c
		return r.save(recordFile)
	}
	// The note comes first. Otherwise, after a crash, the change would look like the operator's.
	if err = note(change{Mechanism: m, Pending: true}); err == nil {
		err = s.switchOn(d, m)
	}
	if err == nil {
		err = note(change{Mechanism: m})
	}
	if err != nil {
		err = errors.Join(fmt.Errorf("switch %s on: %w", m, err), s.undo(s.Read(d.Name), m))
		_ = note(change{Mechanism: m, Undone: true}) // if this fails too, the next call tries the change again all the same
		return None, false, err
	}
	return m, true, nil
}

func (s System) switchOn(d Disk, m Mechanism) error {
	if m == IOCost {
		return s.write(d.Number+" "+costQoS, costQoSFile)
	}
	if err := s.write(string(BFQ), "sys/block", d.Name, "queue/scheduler"); err != nil { // the kernel loads the module
		return err
	}
	// With low_latency, BFQ multiplies the weight of each new process by 30, so a hog that forks would always win.
	return s.write("0", "sys/block", d.Name, "queue/iosched/low_latency")
}

// CompleteWeights sets the BFQ weight of each unit in a systemd slice to match the unit's IOWeight. systemd does that
// when a unit starts, but only if BFQ's module is loaded by then. A weight other than the default stays as it is.
//
// Source: BFQ_WEIGHT in systemd's cgroup-util.h, which maps the range 100 to 10000 to 100 to 1000.
func (s System) CompleteWeights(slice string) (err error) {
	units, _ := os.ReadDir(s.path("sys/fs/cgroup", slice)) // a machine without systemd has none
	for _, unit := range units {
		dir := filepath.Join("sys/fs/cgroup", slice, unit.Name())
		var weight int
		_, _ = fmt.Sscanf(readText(s.path(dir, "io.weight")), "default %d", &weight)
		if weight > 100 && readText(s.path(dir, "io.bfq.weight")) == "default 100" {
			err = errors.Join(err, s.write(fmt.Sprint("default ", 100+(weight-100)/11), dir, "io.bfq.weight"))
		}
	}
	return err
}

// Restore undoes the changes in recordFile, and returns the names of those disks. It leaves a disk alone if the operator
// has chosen another mechanism since. Without the file, it does nothing.
func (s System) Restore(recordFile string) (restored []string, err error) {
	r := s.load(recordFile)
	for _, name := range sorted.Keys(r.Changes) {
		c, d := r.Changes[name], s.Read(name)
		if c.Undone || d.Mechanism() != c.Mechanism {
			continue
		}
		if err := s.undo(d, c.Mechanism); err != nil {
			return restored, err
		}
		restored = append(restored, name)
		r.Changes[name] = change{Mechanism: c.Mechanism, Undone: true}
		if err := r.save(recordFile); err != nil {
			return restored, err
		}
	}
	return restored, nil
}

// undo gives d the kernel's defaults again, if m is in effect.
func (s System) undo(d Disk, m Mechanism) error {
	switch {
	case d.Mechanism() != m:
		return nil
	case m == IOCost:
		return s.write(d.Number+" enable=0 ctrl=auto", costQoSFile)
	}
	return s.write(d.defaultScheduler(), "sys/block", d.Name, "queue/scheduler")
}

// write writes a value to a file of the kernel. It never creates the file.
func (s System) write(value string, path ...string) error {
	f, err := os.OpenFile(s.path(path...), os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}
