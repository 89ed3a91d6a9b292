package isolator

// FullIOWeight is the IOLimits.Weight that gives a container the whole share of its reservation. It is
// Docker's default for --blkio-weight.
const FullIOWeight = 500

// IOLimits restricts a container's use of block devices. The zero value restricts nothing: the container
// then gets the share of a busy disk that its CPU request has of the CPUs.
type IOLimits struct {
	// Weight scales that share by Weight/FullIOWeight. 0, and any value above FullIOWeight, leave it as it is.
	Weight int64 `json:",omitempty"`
	// Disks has the limits for single devices.
	Disks []DiskLimits `json:",omitempty"`
}

// DiskLimits restricts a container's use of one block device. A field that is 0 restricts nothing.
type DiskLimits struct {
	Path                  string // of the device on the host, below /dev; a partition stands for its whole disk
	Weight                int64  // replaces IOLimits.Weight
	ReadBytes, WriteBytes int64  // per second
	ReadCalls, WriteCalls int64  // per second
}

// IOWeight returns a number that is proportional to the container's share of a busy disk, before IOLimits.Weight lowers it.
func (l Limits) IOWeight() float64 {
	const lowest = 10
	if l.Revocable {
		return lowest
	}
	return float64(max(l.CPURequestMilli, lowest))
}
