package allocator

import "mezzo/api/mesos/resources"

// PlainAmount returns the part of res that gangs and vacancies can hold: unreserved scalars, without revocable resources and
// special disks.
func PlainAmount(res resources.Resources) resources.Quantities {
	return res.Filter(IsPlain).Quantities()
}

// IsPlain reports whether PlainAmount counts item.
func IsPlain(item resources.Resource) bool {
	return item.Kind() == resources.KindScalar && item.Depth() == 0 && !item.Revocable() && !item.Shared() && item.Disk() == nil
}

// Least returns the smaller amount for each name.
func Least(a, b resources.Quantities) resources.Quantities { return a.Minus(a.Minus(b)) }
