package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/natefinch/lumberjack.v2"
)

// logFile locates the file copy of a daemon's diagnostic log, which GET /files/read serves. Either
// the daemon writes the file itself (--log_dir), or another program captures the daemon's stderr in
// it (--external_log_file).
type logFile struct {
	dir      string // directory in which this process writes its log; "" if it writes none
	external string // path of the file that another program writes
}

// path returns the file to serve, or "" if there is none. The external file takes precedence. The
// file in dir is named after the program: "mezzo agent" writes mezzo-agent.log.
func (f *logFile) path(program string) string {
	if f.external != "" || f.dir == "" {
		return f.external
	}
	return filepath.Join(f.dir, strings.ReplaceAll(program, " ", "-")+".log")
}

// The log is rotated at maxLogMegabytes. maxLogFiles files are kept, including the current one.
const (
	maxLogMegabytes = 100
	maxLogFiles     = 5
)

// open returns the writer for the log: stderr, and the file in dir if there is one.
func (f *logFile) open(program string, stderr io.Writer) (io.Writer, error) {
	if f.dir == "" {
		return stderr, nil
	}
	if err := os.MkdirAll(f.dir, 0o755); err != nil {
		return nil, fmt.Errorf("--log_dir: %w", err)
	}
	// Compute the path without f.external, because only the other program may write to that file.
	file := &lumberjack.Logger{Filename: (&logFile{dir: f.dir}).path(program), MaxSize: maxLogMegabytes, MaxBackups: maxLogFiles - 1}
	if _, err := file.Write(nil); err != nil { // lumberjack opens the file lazily; detect errors now
		return nil, fmt.Errorf("--log_dir: %w", err)
	}
	return io.MultiWriter(stderr, file), nil
}
