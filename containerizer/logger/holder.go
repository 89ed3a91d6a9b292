package logger

import (
	"os"
	"syscall"
)

// HolderName is the whole command line of a process that only keeps the write end of a pipe open, which it gets as its stdout. It
// exits when the pipe has no reader left. It lives in this package to be as small as a logger.
const HolderName = "mezzo-stdin-holder"

func init() {
	if len(os.Args) == 1 && os.Args[0] == HolderName {
		ignoreShutdown()
		awaitHangUp(syscall.Stdout)
		os.Exit(0)
	}
}
