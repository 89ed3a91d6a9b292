//go:build !linux

package liveness

import "time"

// setUserTimeout does nothing: only Linux has TCP_USER_TIMEOUT.
func setUserTimeout(uintptr, time.Duration) {}

func setFreeBind(uintptr) {}
