// Package fileid lets two processes find out whether they have found the same version of a program.
package fileid

import (
	"fmt"
	"os"
)

// Of returns a text that changes with a file's size and time of modification, or "" if the file is missing.
func Of(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.Size(), info.ModTime().UnixNano())
}
