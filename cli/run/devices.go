package run

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"mezzo/api/mesos/resources"
	"mezzo/api/mezzo/failure"
)

// deviceSpec holds the unparsed flags of `mezzo run` that ask for devices.
type deviceSpec struct {
	gpus  string   // --gpus; empty if it is not set
	kinds []string // values of --device, KIND[=NUMBER]
}

func (s *deviceSpec) addFlags(f *pflag.FlagSet) {
	f.StringVar(&s.gpus, "gpus", "", "`number` of GPUs for this task alone")
	f.StringArrayVar(&s.kinds, "device", nil,
		"devices for this task alone, by their CDI kind: `KIND[=NUMBER]`, such as example.com/fpga=2; or a device file,\n"+
			"which needs permission. Can be repeated")
}

// files returns the values of --device that are device files, as in docker run.
func (s *deviceSpec) files() []string {
	return slices.DeleteFunc(slices.Clone(s.kinds), func(value string) bool { return !strings.HasPrefix(value, "/") })
}

// addTo adds the numbers of devices to the amounts that a task requests.
func (s *deviceSpec) addTo(want map[string]int64) error {
	add := func(flag, resource, number string) error {
		n, err := strconv.ParseUint(number, 10, 16)
		if err != nil {
			return failure.Invalid.Errorf("%s: %q: want the number of devices, such as 1; the agent chooses which ones", flag, number)
		}
		if n > 0 {
			want[resource] += int64(n)
		}
		return nil
	}
	for _, value := range s.kinds {
		kind, number, hasNumber := strings.Cut(value, "=")
		vendor, class, _ := strings.Cut(kind, "/")
		switch {
		case strings.HasPrefix(value, "/"): // see files
			continue
		case vendor == "" || class == "":
			return failure.Invalid.Errorf("--device %q: want a CDI kind such as example.com/fpga; see docs/guides/devices.md", value)
		case class == "gpu":
			return failure.Invalid.Errorf("--device %s: use --gpus NUMBER for the GPUs of any vendor", value)
		case !hasNumber:
			number = "1"
		}
		if err := add("--device "+kind, kind, number); err != nil {
			return err
		}
	}
	if s.gpus == "" {
		return nil
	}
	return add("--gpus", resources.GPUs, s.gpus)
}
