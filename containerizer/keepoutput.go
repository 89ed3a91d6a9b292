package containerizer

import "mezzo/containerizer/logger"

// keptOutputBytes is how much of each stream a container without a disk size keeps in one file.
const keptOutputBytes = 1 << 30

// KeepOutput asks for the whole output of a container, with each stream in one file. A stream that outgrows its limit starts again with
// an empty file, and readers learn that its beginning is missing.
type KeepOutput struct {
	DiskBytes int64 // the container's disk size, against which the output counts; 0: it has none
}

// rotation returns the rotation of a container's output. logs is the agent's setting, which applies if k is nil.
func (k *KeepOutput) rotation(logs logger.Rotation) logger.Rotation {
	switch {
	case k == nil:
		return logs
	case k.DiskBytes > 0: // The rest is for the times of the output, so that a container is not killed for its output alone.
		return logger.Rotation{MaxBytes: k.DiskBytes - k.DiskBytes/10, Files: 1}
	case logs.MaxBytes == 0:
		return logs
	}
	return logger.Rotation{MaxBytes: max(keptOutputBytes, logs.MaxBytes*int64(logs.Files)), Files: 1}
}
