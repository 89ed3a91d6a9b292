package images

import (
	"fmt"
	"maps"
	"slices"

	"mezzo/api/errs"
)

const (
	// maxDefaultsBytes bounds what an Image keeps of a configuration. Each launch holds that, and each container gets a copy.
	maxDefaultsBytes = 256 << 10
	// maxSettingBytes bounds the user, the working directory, the stop signal and each volume, which errors quote.
	maxSettingBytes = 4 << 10
	// stringBytes is about what a string takes in a list or a map, besides its text.
	stringBytes = 32
)

// settings returns the image's defaults that are names or paths.
func (img Image) settings() []string {
	c := img.Config
	return append(slices.Collect(maps.Keys(c.Volumes)), c.User, c.WorkingDir, c.StopSignal)
}

// defaultsBytes estimates the memory of the image's Config and Healthcheck.
func (img Image) defaultsBytes() (sum int) {
	lists := [][]string{img.Config.Env, img.Config.Entrypoint, img.Config.Cmd, img.settings()}
	if img.Healthcheck != nil {
		lists = append(lists, img.Healthcheck.Test)
	}
	for _, list := range lists {
		sum += stringBytes * cap(list) // a key that occurs twice can leave a list with more room than entries
		for _, s := range list[:cap(list)] {
			sum += len(s)
		}
	}
	return sum
}

// checkDefaults returns errs.Invalid if the image's Config and Healthcheck are too large.
func (img Image) checkDefaults() error {
	if n := img.defaultsBytes(); n > maxDefaultsBytes {
		return fmt.Errorf("the image's ENV, ENTRYPOINT, CMD, VOLUME and HEALTHCHECK take %d bytes, with %d allowed; "+
			"move long values into files: %w", n, maxDefaultsBytes, errs.Invalid)
	}
	for _, s := range img.settings() {
		if len(s) > maxSettingBytes {
			return fmt.Errorf("the image's USER, WORKDIR, STOPSIGNAL or VOLUME %.40q has more than %d bytes: %w", s, maxSettingBytes, errs.Invalid)
		}
	}
	return nil
}
