// Package amount reads the amounts of resources that people write in quotas.
//
//mezzo:pure package
package amount

import (
	"fmt"
	"strconv"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/shortage"
)

// SizeUnits maps each unit suffix to its size in MiB. All units are binary, even KB and MB.
var SizeUnits = map[string]float64{
	"": 1, "B": 1.0 / (1 << 20),
	"K": 1.0 / (1 << 10), "KB": 1.0 / (1 << 10), "KIB": 1.0 / (1 << 10),
	"M": 1, "MB": 1, "MIB": 1,
	"G": 1 << 10, "GB": 1 << 10, "GIB": 1 << 10,
	"T": 1 << 20, "TB": 1 << 20, "TIB": 1 << 20,
}

// Parse parses an amount of the named resource. Amounts of mem and disk may have a unit, and are returned in MiB.
//
// Errors: errs.Invalid.
func Parse(name, text string) (resources.Scalar, error) {
	number, unit := text, 1.0
	if shortage.InMiB(name) {
		digits := strings.TrimRight(text, "bBiIkKmMgGtT")
		if u, ok := SizeUnits[strings.ToUpper(text[len(digits):])]; ok {
			number, unit = strings.TrimSpace(digits), u
		}
	}
	v, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return 0, fmt.Errorf("%q is not an amount: %w", text, errs.Invalid)
	}
	// ScalarOf rounds to the API's thousandths, and rejects negative and non-finite values.
	return resources.ScalarOf(v * unit)
}

// Format is the inverse of Parse. It loses no precision.
func Format(name string, amount resources.Scalar) string {
	const gib = 1024 * 1000 // in thousandths of a MiB
	switch {
	case !shortage.InMiB(name) || amount == 0:
		return amount.String()
	case amount%gib == 0:
		return (amount / 1024).String() + "GiB"
	}
	return amount.String() + "MiB"
}
