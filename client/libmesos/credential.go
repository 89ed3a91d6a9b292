//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import (
	v1 "mezzo/api/mesos/v1"
)

// credential reads the field "credential" of self, which is a Java driver. class is the Java class
// of the field. The result is nil if the field is null or, as in older jars, does not exist.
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
