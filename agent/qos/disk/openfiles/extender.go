package openfiles

import (
	"time"

	"golang.org/x/sys/unix"
)

// A file gets blocks for aheadTime at its current rate of growth, within these bounds. It gets more when half are used.
const (
	aheadTime     = 8 * time.Second
	minAheadBytes = 512 << 10
	maxAheadBytes = 16 << 20
)

// Extender preallocates blocks beyond the end of the files that one container appends to, such as a database's log.
// Those writes then succeed in the moment between a neighbour filling the disk and the agent making room. The length
// and the content of the files don't change. The zero value is ready to use.
type Extender struct {
	at    time.Time        // of the previous call of Extend
	sizes map[fileID]int64 // of the files that were open then
}

// maxExtended is how many descriptors Extend inspects.
const maxExtended = 5000

// Round is the result of one call of Extend.
type Round struct {
	Growing     bool  // a file has grown
	TakenBytes  int64 // newly preallocated
	Descriptors int   // inspected
}

// Extend preallocates for the open files that have grown since its previous call, at most budget bytes in all.
func (x *Extender) Extend(now time.Time, pids []int, on Devices, budget int64) (r Round) {
	sizes := make(map[fileID]int64, len(x.sizes))
	open := scan{maxExtended}
	for _, pid := range pids {
		open.descriptors(pid, func(fd int, path string) {
			r.Descriptors++
			st, id, ok := regularFile(path)
			if _, done := sizes[id]; !ok || !on[id.dev] || done {
				return
			}
			size := int64(st.Size)
			// fallocate sets the time of modification, so leave a file alone whose writer has set an earlier one, as tar
			// does. Leave programs alone too, because they can't start while the agent has them open. The blocks of a
			// deleted file would count as use.
			before, known := x.sizes[id]
			if known && size > before && st.Mtime.Sec >= x.at.Unix()-1 && st.Mode&0o111 == 0 && st.Nlink > 0 {
				rate := float64(size-before) / max(now.Sub(x.at).Seconds(), 0.01)
				ahead := max(minAheadBytes, int64(min(rate*aheadTime.Seconds(), maxAheadBytes)))
				taken, writable := preallocate(pid, fd, id, ahead, budget-r.TakenBytes)
				if !writable {
					return // another descriptor may be the writer's
				}
				r.Growing = true
				r.TakenBytes += taken
			}
			sizes[id] = size
		})
	}
	x.at, x.sizes = now, sizes
	return r
}

// preallocate gives the file id blocks for up to ahead bytes beyond its end, and returns how many bytes were new: at most
// budget. It uses a copy of the process's own descriptor, so it can't be made to change a file that the process may not write.
func preallocate(pid, fd int, id fileID, ahead, budget int64) (taken int64, writable bool) {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return 0, false
	}
	defer unix.Close(process)
	file, err := unix.PidfdGetfd(process, fd, 0)
	if err != nil {
		return 0, false
	}
	defer unix.Close(file)
	flags, err := unix.FcntlInt(uintptr(file), unix.F_GETFL, 0)
	before, current, statErr := stat(file, "")
	if err != nil || statErr != nil || current != id || flags&unix.O_ACCMODE == unix.O_RDONLY {
		return 0, false
	}
	has := int64(before.Blocks)*512 - int64(before.Size)
	if has < 0 {
		// The file is sparse. Its writer may never use the blocks, and they would count as the container's use.
		return 0, true
	}
	want := min(ahead, has+budget)
	if has >= ahead/2 || want <= has {
		return 0, true
	}
	if unix.Fallocate(file, unix.FALLOC_FL_KEEP_SIZE, int64(before.Size), want) != nil {
		return 0, true
	}
	return want - has, true
}
