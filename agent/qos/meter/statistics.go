package meter

import (
	"math"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/isolator"
)

// Statistics converts a container's usage sample to Mesos's format, as served by endpoints such as
// /monitor/statistics.
//
// Source: mesos isolators/cgroups/subsystems/memory.cpp for the meaning of rss, cache and total.
func Statistics(sample isolator.Usage, l isolator.Limits) *v1.ResourceStatistics {
	s := &v1.ResourceStatistics{
		Timestamp:             proto.Float64(unixSeconds(sample.At)),
		CpusUserTimeSecs:      proto.Float64(sample.CPUUser.Seconds()),
		CpusSystemTimeSecs:    proto.Float64(sample.CPUSystem.Seconds()),
		CpusSoftLimit:         proto.Float64(float64(l.CPURequestMilli) / 1000),
		CpusNrPeriods:         clamp(sample.Periods),
		CpusNrThrottled:       clamp(sample.ThrottledPeriods),
		CpusThrottledTimeSecs: proto.Float64(sample.Throttled.Seconds()),
		MemTotalBytes:         proto.Uint64(sample.MemCurrentBytes),
		MemRssBytes:           proto.Uint64(sample.MemAnonBytes),
		MemAnonBytes:          proto.Uint64(sample.MemAnonBytes),
		MemFileBytes:          proto.Uint64(sample.MemFileBytes),
		MemCacheBytes:         proto.Uint64(sample.MemFileBytes),
		MemSoftLimitBytes:     proto.Uint64(uint64(max(0, l.MemRequestBytes))),
		Threads:               clamp(sample.Pids),
	}
	if sample.Network.Measured {
		s.NetRxBytes, s.NetTxBytes = proto.Uint64(sample.Network.InBytes), proto.Uint64(sample.Network.OutBytes)
	}
	// A limit of zero or isolator.Unlimited (-1) means that there is none, and is omitted.
	if l.CPULimitMilli > 0 {
		s.CpusLimit = proto.Float64(float64(l.CPULimitMilli) / 1000)
	}
	if l.MemLimitBytes > 0 {
		s.MemLimitBytes = proto.Uint64(uint64(l.MemLimitBytes))
	}
	return s
}

// clamp converts a counter to one of Mesos's 32-bit fields, saturating instead of wrapping around.
func clamp(n uint64) *uint32 { return proto.Uint32(uint32(min(n, math.MaxUint32))) }
