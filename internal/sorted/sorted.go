// Package sorted helps to iterate over maps in a deterministic order.
package sorted

import (
	"cmp"
	"maps"
	"slices"
)

// Keys returns the keys of m in ascending order. It allocates nothing for an empty map.
func Keys[K cmp.Ordered, V any](m map[K]V) []K {
	if len(m) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(m))
}
