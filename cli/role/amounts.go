package role

import (
	"fmt"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1"
	"mezzo/cli/internal/amount"
)

// parseAmounts parses a list of resource amounts such as "cpus:10;mem:1GiB". It keeps zeros, because
// a quota limit of 0 differs from having no limit. Commas and spaces are also accepted as
// separators, so that users can paste what commands print. flag is used only in errors.
func parseAmounts(flag, text string) (map[string]*v1.Value_Scalar, error) {
	out := map[string]*v1.Value_Scalar{}
	for _, part := range strings.FieldsFunc(text, func(r rune) bool { return r == ';' || r == ',' || r == ' ' }) {
		name, number, ok := strings.Cut(part, ":")
		if !ok || name == "" {
			return nil, fmt.Errorf("--%s: %q: want NAME:AMOUNT, as in 'cpus:10;mem:1GiB'", flag, part)
		}
		if out[name] != nil {
			return nil, fmt.Errorf("--%s: %s is specified more than once", flag, name)
		}
		v, err := amount.Parse(name, number)
		if err != nil {
			return nil, fmt.Errorf("--%s: %s: %s", flag, name, errs.Text(err))
		}
		out[name] = &v1.Value_Scalar{Value: new(v.Float())}
	}
	return out, nil
}
