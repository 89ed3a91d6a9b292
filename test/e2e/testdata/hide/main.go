// Command hide takes disk space that no measurement can find, until it is killed. It deletes each of its files, and keeps only a
// descriptor that waits in a socket. It prints "done" each time that it can get no more.
package main

import (
	"fmt"
	"log"
	"os"
	"syscall"
	"time"
)

func main() {
	sockets, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	check(err)
	for {
		f, err := os.Create("/junk")
		if err == nil {
			check(os.Remove("/junk"))
			if err = syscall.Fallocate(int(f.Fd()), 0, 0, 3<<20); err == nil {
				check(syscall.Sendmsg(sockets[0], []byte{0}, syscall.UnixRights(int(f.Fd())), nil, 0))
			}
			check(f.Close())
		}
		if err != nil {
			fmt.Println("done:", err)
			time.Sleep(time.Second)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
