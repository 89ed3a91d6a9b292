package containerizer

import (
	"testing"

	"mezzo/containerizer/logger"
)

func TestRotationOfKeptOutput(t *testing.T) {
	usual := logger.Rotation{MaxBytes: 16 << 20, Files: 4}
	for name, c := range map[string]struct {
		keep       *KeepOutput
		logs, want logger.Rotation
	}{
		"a service":                     {nil, usual, usual},
		"a job":                         {&KeepOutput{}, usual, logger.Rotation{MaxBytes: 1 << 30, Files: 1}},
		"a job with a disk size":        {&KeepOutput{DiskBytes: 10 << 30}, usual, logger.Rotation{MaxBytes: 9 << 30, Files: 1}},
		"an agent that keeps more":      {&KeepOutput{}, logger.Rotation{MaxBytes: 1 << 30, Files: 4}, logger.Rotation{MaxBytes: 4 << 30, Files: 1}},
		"an agent that does not rotate": {&KeepOutput{}, logger.Rotation{Files: 4}, logger.Rotation{Files: 4}},
	} {
		if got := c.keep.rotation(c.logs); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
