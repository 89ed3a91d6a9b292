package testenv

import "runtime"

// LiveBytes returns the size of the reachable objects of this process. A test that calls it must not be parallel.
func LiveBytes() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its objects for one collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// AllocatedBy returns the bytes that this process allocates while work runs. A test that calls it must not be parallel.
func AllocatedBy(work func()) int64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return int64(after.TotalAlloc - before.TotalAlloc)
}
