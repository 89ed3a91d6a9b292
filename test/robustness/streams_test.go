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
	// Each transfer meets each accident that can happen to it, in a random order.
	var attempts, calmAttempts []func(name string) result
	add := func(transfer func(name string, a accident) result, accidents ...accident) {
		for _, a := range append(accidents, noAccident) {
			attempts = append(attempts, func(name string) result { return transfer(name, a) })
		}
		calmAttempts = append(calmAttempts, attempts[len(attempts)-1])
	}
	for _, command := range []string{"exec", "run -q -i"} {
		add(func(name string, a accident) result { return u.send(command+" db probe load "+name, name, a) }, inputBreaks, killed, terminated)
		add(func(name string, a accident) result { return u.fetch(command+" db probe emit "+payload, name, a) }, terminated)
	}
	add(u.copyIn, terminated)
	add(u.copyOut, terminated)
	begin := func() string {
		name := u.newName("transfer")
		u.record(checker.Event{Kind: checker.Sending, Name: name, Data: digest(payloadBytes())})
		return name
	}
	for first := true; first || !u.isCalm(); first = false {
		for _, i := range u.r.Perm(len(attempts)) {
			if attempts[i](begin()).code != 0 {
				<-time.After(500 * time.Millisecond)
			}
			if !first && u.isCalm() {
				break
			}
		}
	}
	u.finish(up)
	for _, attempt := range calmAttempts {
		u.mustWork(attempt(begin()))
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
