//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import "sync"

// handles lets Java objects refer to Go values, since they cannot hold Go pointers. A Java object
// stores a number, its handle, in a long field. Handles are never reused, so an object that is
// finalized late can't reach another object's value.
var handles = struct {
	sync.Mutex
	values map[C.jlong]any
	last   C.jlong
}{values: map[C.jlong]any{}}

// newHandle returns a handle for a value.
func newHandle(value any) C.jlong {
	handles.Lock()
	defer handles.Unlock()
	handles.last++
	handles.values[handles.last] = value
	return handles.last
}

// valueOf returns the value of a handle, or the zero value if there is none of that type.
func valueOf[T any](handle C.jlong) T {
	handles.Lock()
	defer handles.Unlock()
	value, _ := handles.values[handle].(T)
	return value
}

// dropHandle removes a handle and returns its value.
func dropHandle(handle C.jlong) any {
	handles.Lock()
	defer handles.Unlock()
	value := handles.values[handle]
	delete(handles.values, handle)
	return value
}
