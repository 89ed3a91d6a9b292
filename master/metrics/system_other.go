//go:build !linux

package metrics

import "runtime"

// System adds this machine's CPU count to out. Load and memory are reported only on Linux.
func System(out map[string]float64) {
	out["system/cpus_total"] = float64(runtime.NumCPU())
}
