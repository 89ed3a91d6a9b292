package compose

import (
	"fmt"

	"github.com/compose-spec/compose-go/v2/types"
)

// blkio translates blkio_config.
func (s *service) blkio() {
	const key = "blkio_config"
	c := s.in.BlkioConfig
	if c == nil {
		return
	}
	s.option(key, "blkio-weight", number(int64(c.Weight)))
	for _, d := range c.WeightDevice {
		s.option(key, "blkio-weight-device", fmt.Sprintf("%s:%d", d.Path, d.Weight))
	}
	limit := func(option string, devices []types.ThrottleDevice) {
		for _, d := range devices {
			s.option(key, option, fmt.Sprintf("%s:%d", d.Path, d.Rate))
		}
	}
	limit("device-read-bps", c.DeviceReadBps)
	limit("device-write-bps", c.DeviceWriteBps)
	limit("device-read-iops", c.DeviceReadIOps)
	limit("device-write-iops", c.DeviceWriteIOps)
}
