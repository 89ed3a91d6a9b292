//go:build libmesos

package main

import (
	"log/slog"
	"os"
	"strings"
)

// log writes to stderr and obeys the same variables as the log of Mesos's library:
// MESOS_QUIET, and MESOS_LOGGING_LEVEL (INFO, WARNING or ERROR).
var log = newLog(os.Getenv)

func newLog(getenv func(string) string) *slog.Logger {
	if quiet := getenv("MESOS_QUIET"); quiet != "" && quiet != "0" && quiet != "false" {
		return slog.New(slog.DiscardHandler)
	}
	level := slog.LevelInfo
	switch strings.ToUpper(getenv("MESOS_LOGGING_LEVEL")) {
	case "WARNING":
		level = slog.LevelWarn
	case "ERROR":
		level = slog.LevelError
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})).With("component", "libmesos")
}
