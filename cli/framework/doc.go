// Package framework has `mezzo frameworks` and `explain`.
package framework
