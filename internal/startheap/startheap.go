// Package startheap delays the first garbage collection of a program that imports it.
//
// Go first collects at 4 MB. The init functions of mezzo's libraries allocate more than that, so even `mezzo version` would
// collect three times. With this package, most commands end before their first collection. After that collection, Go's
// default applies again.
package startheap

import (
	"os"
	"runtime"
	"runtime/debug"
)

// firstGCPercent moves the first collection to 16 MB.
const firstGCPercent = 400

func init() {
	if os.Getenv("GOGC") != "" {
		return
	}
	usual := debug.SetGCPercent(firstGCPercent)
	runtime.AddCleanup(new(*byte), func(percent int) { debug.SetGCPercent(percent) }, usual) // a collection finds it unreachable
}
