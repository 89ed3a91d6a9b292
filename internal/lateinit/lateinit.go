// Package lateinit holds back the init functions of two libraries, which would take half of the time of a short command.
//
// Go initializes every package of a program before main, whichever command was typed, and offers no way to change that. But the linker
// gives each package a list of functions to run: first the one that sets its variables, and then its init functions. This package takes
// the init function off a library's list. The variables are set as usual.
//
// That works because Go initializes packages in the order of their paths, as far as their imports allow. This package imports only
// packages that both libraries need too, so it comes before "os", and thus before them. If a list is not as expected, as may happen with
// another release of Go or of the library, it stays untouched. The program is then only slower, and a test fails.
package lateinit

import (
	"runtime"
	"sync"
	"unsafe"
)

// initTask is the type of that name in Go's runtime/proc.go, for a package with variables and one init function.
type initTask struct {
	state     uint32 // 0 until the package is initialized
	count     uint32 // how many of functions Go calls; 0 if the program lacks the package
	functions [2]uintptr
}

//go:linkname jsonSchemaTask github.com/santhosh-tekuri/jsonschema/v6..inittask
var jsonSchemaTask initTask

//go:linkname prometheusTask github.com/prometheus/client_golang/prometheus..inittask
var prometheusTask initTask

// JSONSchema compiles the meta-schemas of the library jsonschema, unless that is done. Call it before anything compiles a schema, as
// compose-go does to validate a file.
var JSONSchema = holdBack(&jsonSchemaTask, "github.com/santhosh-tekuri/jsonschema/v6")

// Prometheus's init function adds the metrics of the process to its default registry. mezzo serves only registries of its own, so
// nothing calls that function.
var _ = holdBack(&prometheusTask, "github.com/prometheus/client_golang/prometheus")

// holdBack keeps Go from calling the init function of the package with that path. It returns a function that calls it once.
func holdBack(task *initTask, path string) func() {
	if task.state != 0 || task.count != 2 || runtime.FuncForPC(task.functions[1]).Name() != path+".init.0" {
		return func() {}
	}
	task.count--
	entry := &task.functions[1] // A func value is a pointer to the address of its code.
	return sync.OnceFunc(*(*func())(unsafe.Pointer(&entry)))
}
