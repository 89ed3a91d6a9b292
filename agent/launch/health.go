package launch

import (
	"cmp"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer/dockerrun"
	"mezzo/images"
)

// Docker's defaults for a HEALTHCHECK, and the shortest wait that an image or option can ask for.
const (
	dockerHealthTime    = 30 * time.Second // both the interval and the timeout
	dockerHealthRetries = 3
	minHealthTime       = 100 * time.Millisecond
	// maxHealthCommand limits the bytes of an image's check, which the agent saves with each change of the task.
	maxHealthCommand = 16 << 10
)

// healthOptions returns the options for health checks among the parameters of a DOCKER task.
func healthOptions(info *v1.TaskInfo) dockerrun.Health {
	var params []dockerrun.Parameter
	for _, parameter := range info.GetContainer().GetDocker().GetParameters() {
		params = append(params, dockerrun.Parameter{Key: parameter.GetKey(), Value: parameter.GetValue()})
	}
	o, err := dockerrun.Parse(params)
	if err != nil || !isDocker(info.GetContainer()) { // a task with invalid parameters is never launched
		return dockerrun.Health{}
	}
	return o.Health
}

// HealthStartInterval returns the wait between a task's health checks until the first result counts. It is 0
// if the task's normal interval applies.
func HealthStartInterval(info *v1.TaskInfo) time.Duration {
	if d := healthOptions(info).StartInterval; d > 0 {
		return max(d, minHealthTime)
	}
	return 0
}

// ImageHealthCheck returns the health check that a task gets from its image's HEALTHCHECK, h. It returns nil if the
// task has its own check or did not ask for the image's, or if the image has none.
func ImageHealthCheck(info *v1.TaskInfo, h *images.Healthcheck) *v1.HealthCheck {
	if h == nil || len(h.Test) < 2 || h.Test[1] == "" || info.GetHealthCheck() != nil {
		return nil
	}
	command := &v1.CommandInfo{Value: proto.String(h.Test[1])}
	switch h.Test[0] {
	case "CMD":
		command.Shell = proto.Bool(false)
		command.Arguments = slices.Clone(h.Test[1:])
	case "CMD-SHELL":
	default:
		return nil
	}
	o := healthOptions(info)
	if !o.FromImage || proto.Size(command) > maxHealthCommand {
		return nil
	}
	seconds := func(option, image time.Duration) float64 {
		return min(max(cmp.Or(option, max(image, 0), dockerHealthTime), minHealthTime), dockerrun.MaxHealthTime).Seconds()
	}
	interval := seconds(o.Interval, h.Interval)
	startPeriod := min(cmp.Or(o.StartPeriod, max(h.StartPeriod, 0)), dockerrun.MaxHealthTime)
	return &v1.HealthCheck{
		Type: v1.HealthCheck_COMMAND.Enum(), Command: command,
		DelaySeconds: proto.Float64(0), IntervalSeconds: &interval, TimeoutSeconds: proto.Float64(seconds(o.Timeout, h.Timeout)),
		// Docker makes its first attempt after one interval, so earlier failures must not count.
		GracePeriodSeconds:  proto.Float64(startPeriod.Seconds() + interval),
		ConsecutiveFailures: proto.Uint32(uint32(min(cmp.Or(o.Retries, max(h.Retries, 0), dockerHealthRetries), math.MaxInt32))),
	}
}
