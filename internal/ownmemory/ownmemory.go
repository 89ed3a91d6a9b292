// Package ownmemory decides what a master's memory may cost the other processes of its machine.
// docs/design/isolation.md#a-master-on-the-same-machine gives the reasons.
package ownmemory

import (
	"context"
	"log/slog"
	"math"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"strconv"
	"strings"
	"time"

	"mezzo/internal/cadence"
)

// Process has the facts about this process. A size is in bytes, and is 0 if it is unknown or not set.
type Process struct {
	Machine   int64 // the machine's memory
	Limit     int64 // the lowest memory.max of its cgroup and the ancestors
	Protected int64 // memory.min of its cgroup

	scoreFile string // its oom_score_adj
}

// Read returns the facts about this process. root is "/", except in tests.
func Read(root string) Process {
	read := func(name ...string) string {
		data, _ := os.ReadFile(filepath.Join(root, filepath.Join(name...))) // A missing file means that the fact is unknown.
		return string(data)
	}
	p := Process{scoreFile: filepath.Join(root, "proc/self/oom_score_adj")}
	_, total, _ := strings.Cut(read("proc/meminfo"), "MemTotal:")
	p.Machine = firstNumber(total) << 10
	for line := range strings.Lines(read("proc/self/cgroup")) {
		own, isV2 := strings.CutPrefix(strings.TrimSpace(line), "0::/")
		if !isV2 {
			continue
		}
		p.Protected = firstNumber(read("sys/fs/cgroup", own, "memory.min"))
		for dir := path.Clean("/" + own); ; dir = path.Dir(dir) {
			if limit := firstNumber(read("sys/fs/cgroup", dir, "memory.max")); limit > 0 && (p.Limit == 0 || limit < p.Limit) {
				p.Limit = limit
			}
			if dir == "/" {
				break
			}
		}
	}
	return p
}

// firstNumber returns the first word of a text as a number, or 0 if it is another word, such as "max".
func firstNumber(text string) int64 {
	word, _, _ := strings.Cut(strings.TrimSpace(text), " ")
	n, _ := strconv.ParseInt(word, 10, 64)
	return n
}

// SoftLimit returns the value for GOMEMLIMIT. It is a tenth below the cgroup's limit, so garbage alone never reaches that limit.
func (p Process) SoftLimit() int64 {
	if p.Limit == 0 {
		return math.MaxInt64
	}
	return p.Limit - p.Limit/10
}

// Reservation returns the size up to which the master is protected from the kernel's OOM killer. It fits into the memory that an agent
// on the same machine does not offer, unless the operator has raised MemoryMin.
func (p Process) Reservation() int64 {
	return max(p.Protected, min(p.Machine/4, max(512<<20, p.Machine/128)))
}

// Score returns the oom_score_adj for a master that uses some bytes. usual is the score with which it was started.
//
// Above its reservation, the master gets the score that an agent gives a task with that reservation. The kernel then kills the process
// that exceeds its reservation the most, and never prefers a task that stays within its own.
func (p Process) Score(used int64, usual int) int {
	if p.Machine == 0 || used <= p.Reservation() {
		return usual
	}
	return max(usual, 1000-int(1000*p.Reservation()/p.Machine))
}

// KeepScore keeps the oom_score_adj of this process at Score until ctx ends. It checks each second and after each garbage collection,
// so it also notices a heap that grows quickly.
func (p Process) KeepScore(ctx context.Context, log *slog.Logger) {
	data, err := os.ReadFile(p.scoreFile)
	if err != nil {
		return // not Linux
	}
	usual, collected := int(firstNumber(string(data))), make(chan struct{}, 1)
	notifyOfCollections(ctx, collected)
	for current := usual; ctx.Err() == nil; {
		used := usedBytes()
		if current != usual {
			used += used / 10 // so that the score does not flap
		}
		if score := p.Score(used, usual); score != current {
			current = score
			// Without a privilege, a process may return to the score that systemd has given it.
			if err := os.WriteFile(p.scoreFile, []byte(strconv.Itoa(score)), 0); err != nil {
				log.Warn("can't change this master's OOM score", "err", err)
			} else if score != usual {
				log.Warn("this master uses more than its reserved memory, so the kernel may kill it before tasks; "+
					"if that size is normal, raise MemoryMin of its unit", "reserved_mib", p.Reservation()>>20)
			}
		}
		select {
		case <-ctx.Done():
		case <-collected:
		case <-time.After(cadence.Next(time.Second)):
		}
	}
}

// notifyOfCollections puts a value into c after each garbage collection, until ctx ends.
func notifyOfCollections(ctx context.Context, c chan struct{}) {
	runtime.AddCleanup(new(*byte), func(c chan struct{}) { // the next collection finds it unreachable
		select {
		case c <- struct{}{}:
		default:
		}
		if ctx.Err() == nil {
			notifyOfCollections(ctx, c)
		}
	}, c)
}

// usedBytes returns the memory that Go's runtime has taken from the kernel, and has not given back.
func usedBytes() int64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64())
}
