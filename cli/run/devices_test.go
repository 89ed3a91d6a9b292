package run

import (
	"fmt"
	"strings"
	"testing"
)

func TestDeviceFlags(t *testing.T) {
	for _, tt := range []struct{ gpus, devices, want string }{
		{"2", "a.com/fpga a.com/fpga=2 a.com/tpu=0", "map[a.com/fpga:3 gpus:2] <nil>"},
		{"0", "", "map[] <nil>"},
		{"all", "", "want the number of devices"},
		{"", "a.com/fpga=first", "the agent chooses which ones"},
		{"", "nvidia.com/gpu=0", "use --gpus"},
		{"", "/dev/kvm", "map[] <nil>"},
		{"", "kvm", "docs/guides/devices.md"},
	} {
		want := map[string]int64{}
		err := (&deviceSpec{tt.gpus, strings.Fields(tt.devices)}).addTo(want)
		if got := fmt.Sprint(want, err); !strings.Contains(got, tt.want) {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}
