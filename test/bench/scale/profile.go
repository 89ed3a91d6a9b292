package main

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// failoverProfileTime is the length of the CPU profiles of a failover.
const failoverProfileTime = 20 * time.Second

// profileCPU starts a CPU profile of each master, if -profiles is set. The returned function waits until they are saved.
func (o options) profileCPU(name string, length time.Duration, all ...*master) (wait func()) {
	var group sync.WaitGroup
	for i, m := range all {
		group.Go(func() {
			o.saveProfile(fmt.Sprintf("%s-cpu%d.pprof", name, i), m, fmt.Sprintf("profile?seconds=%.0f", length.Seconds()))
		})
	}
	return group.Wait
}

// profileMemory saves a master's heap profile, and its text form, which ends with the size of the stacks, if -profiles is set.
func (o options) profileMemory(name string, m *master) {
	o.saveProfile(name+"-heap.pprof", m, "heap")
	o.saveProfile(name+"-heap.txt", m, "heap?debug=1")
}

// saveProfile only logs its errors, so that the measurement goes on.
func (o options) saveProfile(name string, m *master, path string) {
	if o.profiles == "" {
		return
	}
	profile, err := m.get("/debug/pprof/" + path)
	if err == nil {
		err = os.WriteFile(filepath.Join(o.profiles, name), profile, 0o600)
	}
	if err != nil {
		logf("profile %s: %v", name, err)
	}
}

// allocations returns how many objects the master has allocated so far.
func (m *master) allocations() (int64, error) {
	text, err := m.get("/debug/pprof/heap?debug=1")
	if err != nil {
		return 0, fmt.Errorf("read the master's heap profile: %w", err)
	}
	_, rest, _ := strings.Cut(string(text), "# Mallocs = ")
	number, _, _ := strings.Cut(rest, "\n")
	return strconv.ParseInt(number, 10, 64)
}

// allocationsOf returns how many objects the master allocates for each operation of work, which returns their number.
// Unlike a time, that count hardly depends on the machine or on its load.
func (m *master) allocationsOf(work func() (operations int64, err error)) (int64, error) {
	first, firstErr := m.allocations()
	before, err := m.allocations()
	if err := cmp.Or(firstErr, err); err != nil {
		return 0, err
	}
	operations, err := work()
	if err != nil {
		return 0, err
	}
	after, err := m.allocations()
	reading := before - first // the profile itself allocates
	return (after - before - reading) / operations, err
}

// get returns the body of the master's answer.
func (m *master) get(path string) ([]byte, error) {
	client := m.client()
	defer client.CloseIdleConnections()
	resp, err := client.Get("http://" + m.addr + path)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %.200s", resp.Status, body)
	}
	return body, err
}
