package main

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

const (
	pageBytes      = 4096
	blockBytes     = 128 << 10 // of a read or a write
	stepsPerReport = 10
)

// chain is the computation of a job. It mixes the last hash into a page of its memory, hashes that page, and lets the hash choose the
// next page. The last hash therefore depends on every step, and on the contents of the memory.
type chain struct {
	memory []byte
	hash   [sha256.Size]byte
}

func (c *chain) advance(pages int) {
	for range pages {
		index := binary.BigEndian.Uint64(c.hash[:]) % uint64(len(c.memory)/pageBytes)
		page := c.memory[index*pageBytes:][:pageBytes]
		subtle.XORBytes(page, page, c.hash[:])
		c.hash = sha256.Sum256(page)
	}
}

// newScratchFile returns an empty file without a name.
func newScratchFile() (*os.File, error) {
	f, err := os.CreateTemp("", "job")
	if err != nil {
		return nil, err
	}
	return f, os.Remove(f.Name())
}

// transfer does one of the 2*blocks steps of a job's I/O. The first half writes the memory to the file, block by block, and syncs it
// at the end. The second half reads the file back into the memory, so the job's result depends on what it has read.
func (c *chain) transfer(f *os.File, index, blocks int) error {
	block := func(i int) []byte { return c.memory[i%(len(c.memory)/blockBytes)*blockBytes:][:blockBytes] }
	if index >= blocks {
		_, err := f.ReadAt(block(index), int64(index-blocks)*blockBytes)
		return err
	}
	if _, err := f.Write(block(index)); err != nil || index < blocks-1 {
		return err
	}
	return f.Sync()
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) // this clock always exists
	return time.Duration(t.Nano())
}

// speed prints how many pages a job hashes in a second of CPU time, and how many CPU-seconds it needs to write and read a MiB.
func speed() error {
	memory, err := touch(64 * mib)
	if err != nil {
		return err
	}
	c, start, pages := chain{memory: memory}, cpuTime(), 0
	for ; cpuTime()-start < 2*time.Second; pages += 100 {
		c.advance(100)
	}
	pagesPerSecond := int(float64(pages) / (cpuTime() - start).Seconds())
	file, err := newScratchFile()
	if err != nil {
		return err
	}
	defer file.Close()
	const fileMiB, blocks = 16, 16 * mib / blockBytes
	start = cpuTime()
	for i := range 2 * blocks {
		if err := c.transfer(file, i, blocks); err != nil {
			return err
		}
	}
	fmt.Println(pagesPerSecond, (cpuTime()-start).Seconds()/fileMiB)
	return nil
}

// job does a fixed amount of work, and prints the result. It sends lines to the ledger: the fraction of the work that is done,
// its CPU time in seconds, and the result, which is "-" until the end.
//
// A machine with two CPUs has no capacity for many jobs that each keep a thread busy. So a job waits after each step, as if for
// its next input, and thereby uses only a part of a CPU. It never makes up for a step that was late, so a starved job takes longer.
func job(args []string) error {
	flags := flag.NewFlagSet("job", flag.ExitOnError)
	memoryMiB := flags.Int("mib", 1, "memory to use")
	fileMiB := flags.Int("file_mib", 0, "size of a file to write, and then to read")
	steps := flags.Int("steps", 1, "number of steps")
	pages := flags.Int("pages", 1, "pages to hash in each step")
	cpus := flags.Float64("cpus", 0, "CPUs to use; with 0, the job neither waits nor reports to the ledger")
	_ = flags.Parse(args) // exits on error
	runtime.GOMAXPROCS(1)
	ledger := io.Discard
	if *cpus > 0 {
		conn, err := net.Dial("tcp", probeAddress)
		if err != nil {
			return err
		}
		defer conn.Close()
		ledger = conn
	}
	memory, err := touch(*memoryMiB * mib)
	if err != nil {
		return err
	}
	file, err := newScratchFile()
	if err != nil {
		return err
	}
	defer file.Close()
	c, blocks, transferred := chain{memory: memory}, *fileMiB*mib/blockBytes, 0
	used := cpuTime()
	for step := range *steps {
		start, usedBefore := time.Now(), used
		if step%stepsPerReport == 0 {
			if _, err := fmt.Fprintln(ledger, float64(step)/float64(*steps), used.Seconds(), noResult); err != nil {
				return err
			}
		}
		c.advance(*pages)
		for ; transferred < 2*blocks*(step+1) / *steps; transferred++ {
			if err := c.transfer(file, transferred, blocks); err != nil {
				return err
			}
		}
		if used = cpuTime(); *cpus > 0 {
			time.Sleep(time.Duration(float64(used-usedBefore) / *cpus) - time.Since(start))
		}
	}
	if _, err := fmt.Fprintf(ledger, "1 %f %x\n", used.Seconds(), c.hash); err != nil {
		return err
	}
	_, err = fmt.Fprintf(os.Stdout, "%x\n", c.hash)
	return err
}
