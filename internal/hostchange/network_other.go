//go:build !linux

package hostchange

func networkOf(string) uint64 { return 0 }
