package program

import (
	"os"
	"os/signal"
	"sync"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// terminal implements cli.Terminal and cli.Keyboard for the real terminal. in and out are the file
// descriptors of stdin and stdout.
type terminal struct{ in, out int }

// Size returns the size of the terminal, or 80 by 24 if it is unknown.
func (t terminal) Size() (columns, rows int) {
	columns, rows, err := term.GetSize(t.out)
	if err != nil || columns <= 0 || rows <= 0 {
		return 80, 24
	}
	return columns, rows
}

// Watch sends each key that is pressed, and 0 when the terminal was resized or the process resumed.
// Calling stop restores the terminal's mode. A read from a terminal can't be canceled, so the
// goroutine that reads keys then lives on until the next key press.
func (t terminal) Watch() (keys <-chan byte, stop func()) {
	pressed, done := make(chan byte), make(chan struct{})
	send := func(key byte) bool {
		select {
		case pressed <- key:
			return true
		case <-done:
			return false
		}
	}
	saved, err := unix.IoctlGetTermios(t.in, getTermios)
	isTTY := err == nil
	setCbreakMode := func() {
		if isTTY {
			mode := *saved
			mode.Lflag &^= unix.ICANON | unix.ECHO // deliver each key at once, without echo; Ctrl-C stays a signal
			_ = unix.IoctlSetTermios(t.in, setTermios, &mode)
		}
	}
	setCbreakMode()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGWINCH, unix.SIGCONT)
	var handlers sync.WaitGroup
	handlers.Go(func() {
		for s := range signals {
			if s == unix.SIGCONT {
				setCbreakMode() // the user's shell may have changed the mode while this process was suspended
			}
			send(0) // 0 is not a key: it makes the caller redraw
		}
	})
	if isTTY {
		go func() {
			var key [1]byte
			for n, err := unix.Read(t.in, key[:]); n == 1 && err == nil && send(key[0]); {
				n, err = unix.Read(t.in, key[:])
			}
		}()
	}
	return pressed, func() {
		signal.Stop(signals)
		close(signals)
		close(done)
		handlers.Wait()
		if isTTY {
			_ = unix.IoctlSetTermios(t.in, setTermios, saved)
		}
	}
}

// Raw puts the terminal into raw mode, where even Ctrl-C is ordinary input, until restore is called.
func (t terminal) Raw() (restore func(), err error) {
	saved, err := term.MakeRaw(t.in)
	if err != nil {
		return nil, err
	}
	return func() { _ = term.Restore(t.in, saved) }, nil // fails only if the terminal is gone
}

// Resized sends a value when the terminal's size has changed, until stop is called.
func (t terminal) Resized() (changes <-chan struct{}, stop func()) {
	c, signals := make(chan struct{}, 1), make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGWINCH)
	var handlers sync.WaitGroup
	handlers.Go(func() {
		defer close(c)
		for range signals {
			select {
			case c <- struct{}{}:
			default: // a notification is already pending
			}
		}
	})
	return c, func() {
		signal.Stop(signals)
		close(signals)
		handlers.Wait()
	}
}
