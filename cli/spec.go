package cli

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources/shortage"
)

// taskSpec holds the unparsed flags and arguments of `mezzo run` that describe a single task.
type taskSpec struct {
	name, image, user string   // --name, --image and --user
	command           []string // replaces the image's CMD; without an image, the program and its arguments
	imageOptions

	interactive, tty bool        // --stdin and --tty
	window           *v1.TTYInfo // size of the task's terminal; nil: it has none

	cpus, mem, disk    string // amounts to reserve, as the user typed them
	cpuLimit, memLimit string // the most that the task may use; empty: as much as is reserved

	devices        deviceSpec    // --gpus and --device
	env            []string      // values of --env
	volumes        volumeSpec    // --volume and related flags
	bundles        bundleSpec    // --bundle
	secrets        []string      // values of --secret, NAME[:PATH] or NAME=VARIABLE
	pullSecret     string        // name of the secret with the login for the registry
	uris           []string      // files to fetch into the sandbox
	grace, timeout time.Duration // --kill-grace and --timeout
	health         healthSpec    // the --health-… flags
}

// parseTask validates s and builds the task. It joins the errors of several invalid flags, so that
// the user sees them together. lookup reads the local environment, for `--env KEY`.
func (s *taskSpec) parseTask(lookup func(string) string) (taskRequest, error) {
	var problems []error
	collect := func(err error) {
		if err != nil {
			problems = append(problems, err)
		}
	}
	if s.image == "" && len(s.command) == 0 {
		return taskRequest{}, errors.New("nothing to run: name an image, or add --host-files and a command")
	}
	if s.name == "" {
		s.name = taskName(s)
	}
	collect(checkName("--name", s.name))
	collect(checkImage(s.image))
	collect(s.checkImageFlags())
	want, err := s.parseResources()
	collect(err)
	limits, err := s.limits(want)
	collect(err)
	env, err := s.environment(lookup)
	collect(err)
	volumes, claim, err := s.volumes.parse()
	collect(err)
	secretVars, secretVolumes, err := s.parseSecrets()
	collect(err)
	bundleVolumes, err := s.bundles.pack()
	collect(err)
	volumes = slices.Concat(volumes, secretVolumes, bundleVolumes)
	if len(secretVars) > 0 {
		env = &v1.Environment{Variables: append(env.GetVariables(), secretVars...)}
	}
	check, err := s.health.healthCheck()
	collect(err)
	if s.grace < 0 || s.timeout < 0 {
		collect(errors.New("--kill-grace and --timeout can't be negative"))
	}
	if len(problems) > 0 {
		return taskRequest{}, errors.Join(problems...)
	}
	t := &v1.TaskInfo{Name: &s.name, Command: s.commandInfo(env), Container: s.container(volumes), Limits: limits, HealthCheck: check}
	if s.grace > 0 {
		t.KillPolicy = killPolicy(s.grace)
	}
	if s.timeout > 0 {
		t.MaxCompletionTime = &v1.DurationInfo{Nanoseconds: proto.Int64(s.timeout.Nanoseconds())}
	}
	return taskRequest{task: t, want: want, claim: claim}, nil
}

// parseResources returns the amounts that the task requests, by resource name. mem and disk are in
// MiB.
func (s *taskSpec) parseResources() (map[string]float64, error) {
	cpus, err := parseCPUs("--cpus", s.cpus)
	if err != nil {
		return nil, err
	}
	mem, err := parseMiB("--mem", s.mem)
	if err != nil {
		return nil, err
	}
	want := map[string]float64{"cpus": cpus, "mem": mem}
	if s.disk != "" {
		if want["disk"], err = parseMiB("--disk", s.disk); err != nil {
			return nil, err
		}
	}
	return want, s.devices.addTo(want)
}

// limits parses --cpu-limit and --mem-limit, where "none" becomes +Inf. The map want holds the
// amounts that the task requests. A limit must be at least that amount. An unset limit is omitted,
// which limits the task to its request.
func (s *taskSpec) limits(want map[string]float64) (map[string]*v1.Value_Scalar, error) {
	limits := make(map[string]*v1.Value_Scalar)
	set := func(flag, name, text string, parse func() (float64, error)) error {
		v := math.Inf(1)
		if text == "" {
			return nil
		}
		if text != "none" {
			var err error
			if v, err = parse(); err != nil {
				return fmt.Errorf("%w; or none", err)
			}
			if v < want[name] {
				return fmt.Errorf("%s %s is less than the reserved amount, %s", flag, text, shortage.Rounded(name, want[name]))
			}
		}
		limits[name] = &v1.Value_Scalar{Value: &v}
		return nil
	}
	return limits, errors.Join(
		set("--cpu-limit", "cpus", s.cpuLimit, func() (float64, error) { return parseCPUs("--cpu-limit", s.cpuLimit) }),
		set("--mem-limit", "mem", s.memLimit, func() (float64, error) { return parseMiB("--mem-limit", s.memLimit) }),
	)
}

// Bounds of resource amounts. minAmount is the resolution of the Mesos API: a thousandth of a CPU
// or of a MiB.
const minAmount, maxCPUs, maxMiB = 0.001, 1e6, 1e12

func parseCPUs(flag, text string) (float64, error) {
	v, err := strconv.ParseFloat(text, 64)
	// The negated range check also rejects NaN.
	if err != nil || !(v >= minAmount && v <= maxCPUs) {
		return 0, fmt.Errorf("%s %q: want a number of CPUs, at least 0.001", flag, text)
	}
	return v, nil
}

// units maps each unit suffix to its size in MiB. All units are binary, even KB and MB.
var units = map[string]float64{
	"": 1, "B": 1.0 / (1 << 20),
	"K": 1.0 / (1 << 10), "KB": 1.0 / (1 << 10), "KIB": 1.0 / (1 << 10),
	"M": 1, "MB": 1, "MIB": 1,
	"G": 1 << 10, "GB": 1 << 10, "GIB": 1 << 10,
	"T": 1 << 20, "TB": 1 << 20, "TIB": 1 << 20,
}

// parseMiB reads "64", "64MiB", "1.5g" as MiB.
func parseMiB(flag, text string) (float64, error) {
	digits := strings.TrimRight(text, "bBiIkKmMgGtT")
	unit, ok := units[strings.ToUpper(text[len(digits):])]
	v, err := strconv.ParseFloat(digits, 64)
	if err != nil || !ok || !(v*unit >= minAmount && v*unit <= maxMiB) {
		return 0, fmt.Errorf("%s %q: want a positive amount like 64 (MiB), 64MiB or 1.5GiB", flag, text)
	}
	return v * unit, nil
}

// environment parses --env. The last value of a key wins, and a bare KEY takes its value from
// lookup. It returns nil if there are no variables.
func (s *taskSpec) environment(lookup func(string) string) (*v1.Environment, error) {
	vars := make(map[string]string)
	for _, e := range s.env {
		key, value, given := strings.Cut(e, "=")
		if key == "" {
			return nil, fmt.Errorf("--env %q: want KEY=VALUE", e)
		}
		if !given {
			value = lookup(key)
		}
		vars[key] = value
	}
	if len(vars) == 0 {
		return nil, nil
	}
	env := &v1.Environment{}
	for _, key := range slices.Sorted(maps.Keys(vars)) {
		env.Variables = append(env.Variables, &v1.Environment_Variable{
			Name:  proto.String(key),
			Value: proto.String(vars[key]),
			Type:  v1.Environment_Variable_VALUE.Enum(),
		})
	}
	return env, nil
}

// commandInfo returns the command as the user typed it, to run without a shell. If there is
// none, the image's own command runs.
func (s *taskSpec) commandInfo(env *v1.Environment) *v1.CommandInfo {
	c := &v1.CommandInfo{Shell: proto.Bool(false), Environment: env}
	for i := range s.uris {
		c.Uris = append(c.Uris, &v1.CommandInfo_URI{Value: &s.uris[i]})
	}
	if s.user != "" {
		c.User = &s.user
	}
	if s.image != "" {
		c.Arguments = s.command
		return c
	}
	c.Arguments = append(s.stdinWrapper(), s.command...)
	c.Value = &c.Arguments[0]
	return c
}
