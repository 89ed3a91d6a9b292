package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/natefinch/lumberjack.v2"
)

// logFile is a copy of the log that GET /files/read can return: one that this process
// writes, or one that another program writes from this process's stderr.
type logFile struct {
	dir      string // directory in which this process writes its log; "" if it writes none
	external string // path of the file that another program writes
}

func (f *logFile) path(program string) string {
	if f.external != "" || f.dir == "" {
		return f.external
	}
	return filepath.Join(f.dir, strings.ReplaceAll(program, " ", "-")+".log")
}

// maxLogMegabytes and maxLogFiles bound the disk space of a daemon's own log. The current
// file counts.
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
	file := &lumberjack.Logger{Filename: (&logFile{dir: f.dir}).path(program), MaxSize: maxLogMegabytes, MaxBackups: maxLogFiles - 1}
	if _, err := file.Write(nil); err != nil {
		return nil, fmt.Errorf("--log_dir: %w", err)
	}
	return io.MultiWriter(stderr, file), nil
}
