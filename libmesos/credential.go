//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import (
	v1 "mezzo/api/mesos/v1"
)

// credential returns a driver's field `credential`, which older jars
// lack; nil if there is none.
func (e env) credential(self C.jobject, class string) *v1.Credential {
	if !e.hasField(self, "credential", signature(class)) {
		return nil
	}
	credential := e.getObject(self, "credential", signature(class))
	if credential == 0 {
		return nil
	}
	return readAs[v1.Credential](e, credential)
}
