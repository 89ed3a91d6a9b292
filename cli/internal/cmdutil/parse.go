package cmdutil

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/amount"
)

// ParseMiB reads "64", "64MiB", "1.5g" as MiB.
func ParseMiB(flag, text string) (float64, error) {
	digits := strings.TrimRight(text, "bBiIkKmMgGtT")
	unit, ok := amount.SizeUnits[strings.ToUpper(text[len(digits):])]
	v, err := strconv.ParseFloat(digits, 64)
	if err != nil || !ok || !(v*unit >= MinAmount && v*unit <= MaxMiB) {
		return 0, failure.Invalid.Errorf("%s %q: want a positive amount like 64 (MiB), 64MiB or 1.5GiB", flag, text)
	}
	return v * unit, nil
}

// ParseEnv parses the values of --env. The last value of a key wins, and a bare KEY takes its value from
// lookup. It returns nil if there are no variables.
func ParseEnv(values []string, lookup func(string) string) (*v1.Environment, error) {
	vars := make(map[string]string)
	for _, e := range values {
		key, value, given := strings.Cut(e, "=")
		if key == "" {
			return nil, failure.Invalid.Errorf("--env %q: want KEY=VALUE", e)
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
			Name: &key, Value: new(vars[key]), Type: v1.Environment_Variable_VALUE.Enum(),
		})
	}
	return env, nil
}

// Bounds of resource amounts. MinAmount is the resolution of the Mesos API: a thousandth of a CPU
// or of a MiB.
const MinAmount, maxCPUs, MaxMiB = 0.001, 1e6, 1e12

// ParseCPUs parses the value of a flag that is a number of CPUs.
func ParseCPUs(flag, text string) (float64, error) {
	v, err := strconv.ParseFloat(text, 64)
	// The negated range check also rejects NaN.
	if err != nil || !(v >= MinAmount && v <= maxCPUs) {
		return 0, failure.Invalid.Errorf("%s %q: want a number of CPUs, at least 0.001", flag, text)
	}
	return v, nil
}
