// Command load has the parts of the benchmarks isolation and oversubscription that run in the VM:
//
//	load serve            a victim: it keeps a cache in memory, and computes for each request
//	load hog              a bad neighbour: it asks the probe what to take, and takes it
//	load work KIND        one process of a hog
//	load probe [flags]    runs outside all containers; it gives the orders, measures the victims, and prints a row for each kind of hog
//	load job [flags]      a batch job: it does a fixed amount of work, and reports its progress to `load traffic`
//	load speed            prints what a job's hashes and its I/O cost on this machine
//	load traffic [flags]  runs outside all containers; it sends a varying load to the victims, and counts the work of the jobs
package main

import (
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"os"
	"time"
)

// All parts use the machine's own network.
const (
	serverAddress   = "127.0.0.1:8080"
	probeAddress    = "127.0.0.1:8081"
	postgresAddress = "127.0.0.1:5432"
	downloadAddress = "198.51.100.1:8082" // the server's, on the slow link
	uploadAddress   = "198.51.100.2:8083" // the probe's, behind that link
)

const mib, downloadBytes = 1 << 20, 128 << 10

func main() {
	err := errors.New("want serve, hog, work KIND, probe, job, speed or traffic")
	switch args := append(os.Args[1:], "", ""); args[0] {
	case "serve":
		err = serve()
	case "hog":
		err = hog()
	case "work":
		err = work(args[1])
	case "probe":
		err = probe(os.Args[2:])
	case "job":
		err = job(os.Args[2:])
	case "speed":
		err = speed()
	case "traffic":
		err = traffic(os.Args[2:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

// serve answers each request with the checksum of some part of its cache. The cache makes it the machine's largest process.
// It also serves downloads.
func serve() error {
	const cacheBytes, partBytes = 200 * mib, 64 << 10
	cache, err := touch(cacheBytes)
	if err != nil {
		return err
	}
	go func() {
		err := http.ListenAndServe(downloadAddress, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(cache[:downloadBytes]) // the probe counts the failure
		}))
		fmt.Fprintln(os.Stderr, "load:", err)
	}()
	return http.ListenAndServe(serverAddress, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, crc32.ChecksumIEEE(cache[time.Now().UnixMicro()%(cacheBytes/partBytes)*partBytes:][:partBytes]))
	}))
}
