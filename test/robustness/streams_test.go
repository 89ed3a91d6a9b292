package robustness

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"mezzo/test/robustness/checker"
)

// payloadBytes returns the source of all transfers.
func payloadBytes() []byte {
	data := make([]byte, 2<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	return data
}

func digest(data []byte) string {
	text, _ := checker.Digest(bytes.NewReader(data)) // a bytes.Reader never fails
	return text
}

// accident is what happens on the user's own computer in the middle of a transfer.
type accident string

const (
	noAccident  accident = ""
	inputBreaks accident = "reading the input fails"
	killed      accident = "the command is killed"
	terminated  accident = "the command gets SIGTERM"
)

// playStreams sends the payload into tasks and out of them, with `run`, `exec` and `cp`.
func playStreams(u *user) {
	u.writeCompose(u.name, object{"db": u.service("sleep 9999")}, nil)
	up := func() result { return u.mezzo("up") }
	up()
	transfers := []func(*user, string, accident) result{
		func(u *user, name string, a accident) result { return u.send("exec db probe load "+name, name, a) },
		func(u *user, name string, a accident) result { return u.send("run -q -i db probe load "+name, name, a) },
		func(u *user, name string, a accident) result { return u.fetch("exec db probe emit "+payload, name, a) },
		func(u *user, name string, a accident) result {
			return u.fetch("run -q db probe emit "+payload, name, a)
		},
		(*user).copyIn,
		(*user).copyOut,
	}
	begin := func() string {
		name := u.newName("transfer")
		u.record(checker.Event{Kind: checker.Sending, Name: name, Data: digest(payloadBytes())})
		return name
	}
	u.steps(10, func() {
		transfer := pick(u.r, append(transfers, transfers[0])...)
		transfer(u, begin(), pick(u.r, noAccident, noAccident, inputBreaks, inputBreaks, killed, terminated))
	})
	u.finish(up)
	for _, transfer := range transfers {
		u.mustWork(transfer(u, begin(), noAccident))
	}
}

// runWith runs a command to which an accident happens after a random time. redirect sets its input or output.
func (u *user) runWith(a accident, line string, redirect func(*exec.Cmd)) result {
	if a != noAccident {
		u.record(checker.Event{Kind: checker.Typed, Text: "# during the next command, " + string(a)})
	}
	delay := between(u.r, 100*time.Millisecond, 1500*time.Millisecond)
	return u.run(strings.Fields(line), func(cmd *exec.Cmd) error {
		redirect(cmd)
		err := cmd.Start()
		if signal, ok := map[accident]os.Signal{killed: syscall.SIGKILL, terminated: syscall.SIGTERM}[a]; ok && err == nil {
			time.AfterFunc(delay, func() { _ = cmd.Process.Signal(signal) }) // it may have ended
		}
		return err
	})
}

// send runs a command that passes its input to a program. The input is a socket, because reading a socket can fail.
func (u *user) send(line, name string, a accident) result {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		u.t.Error(err)
	}
	source, input := os.NewFile(uintptr(fds[0]), "source"), os.NewFile(uintptr(fds[1]), "input")
	defer input.Close()
	data := payloadBytes()
	if a == inputBreaks {
		data = data[:u.r.IntN(len(data))]
		_, _ = input.WriteString("x") // a socket that is closed with unread data resets its peer
	}
	go func() {
		defer source.Close()
		for chunk := range slices.Chunk(data, 64<<10) {
			if _, err := source.Write(chunk); err != nil {
				return
			}
			<-time.After(40 * time.Millisecond)
		}
	}()
	r := u.runWith(a, line, func(cmd *exec.Cmd) { cmd.Stdin = input })
	if r.code == 0 {
		u.record(checker.Event{Kind: checker.Delivered, Name: name})
	}
	return r
}

// fetch runs a command that prints the output of a program.
func (u *user) fetch(line, name string, a accident) result {
	var output bytes.Buffer
	r := u.runWith(a, line, func(cmd *exec.Cmd) { cmd.Stdout = &output })
	if r.code == 0 {
		u.record(checker.Event{Kind: checker.Received, Name: name, Data: digest(output.Bytes())})
	}
	return r
}

// copyIn copies a file into the task. If that succeeds, a program reads the copy, unless a fault has replaced the task by then.
func (u *user) copyIn(name string, a accident) result {
	r := u.runWith(a, fmt.Sprintf("cp %s/image%s db:/%s", u.Dir, payload, name), func(*exec.Cmd) {})
	if r.code == 0 {
		return u.mezzo("exec db probe load %s /%[1]s", name)
	}
	return r
}

func (u *user) copyOut(name string, a accident) result {
	r := u.runWith(a, "cp db:"+payload+" "+name, func(*exec.Cmd) {})
	if r.code == 0 {
		data, _ := os.ReadFile(filepath.Join(u.dir, name)) // a missing file has the wrong digest too
		u.record(checker.Event{Kind: checker.Received, Name: name, Data: digest(data)})
	}
	return r
}
