// Package lazy computes a package-level variable at its first use. Every command would otherwise pay for that work
// before main runs. The result does not depend on the time of that use, so pure code may import this package.
package lazy

import (
	"regexp"
	"sync"
)

// Value is sync.OnceValue.
func Value[T any](compute func() T) func() T { return sync.OnceValue(compute) }

// Map returns a function that remembers the result of compute for each key. The keys must be few, such as the types of a program.
func Map[K comparable, V any](compute func(K) V) func(K) V {
	var results sync.Map
	return func(key K) V {
		result, known := results.Load(key)
		if !known {
			result, _ = results.LoadOrStore(key, compute(key))
		}
		return result.(V)
	}
}

// Regexp is a lazy regexp.MustCompile. An expression with a count such as {1,255} takes half a millisecond to compile.
func Regexp(expr string) func() *regexp.Regexp {
	return Value(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}
