package usage

// Starved reports whether all processes of the container have waited for CPUs for most of the last 10 seconds, and its own limit
// does not explain that. It is false for nil, and if the kernel measures no pressure.
func (x *ContainerUsage) Starved() bool {
	return x.GetCpu().GetPressure().GetFullAvg10() > 50 && x.GetCpu().GetThrottledShare() < 0.1
}
