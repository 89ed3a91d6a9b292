package soak

import (
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mezzo/test/harness/netns"
)

// The tolerances hold for the rise between two levels that are half a phase apart: 7.5 minutes by default.
var (
	memory      = measure{"memory, MiB", tolerance{6, 0.15}}      // anonymous and resident
	heap        = measure{"live heap, MiB", tolerance{amount: 1}} // has no share, because full histories make the heap large
	goroutines  = measure{"goroutines", tolerance{amount: 8}}
	descriptors = measure{"descriptors", tolerance{amount: 6}}
	processes   = measure{"processes", tolerance{amount: 6}}
	mounts      = measure{"mounts", tolerance{amount: 4}}
	devices     = measure{"network devices", tolerance{amount: 2}}
	disk        = measure{"disk, MiB", tolerance{amount: 2}}
	inodes      = measure{"files", tolerance{amount: 90}} // of all hosts together, because a replica that moves takes about 70 along

	// The other processes of a host come and go with its replicas, whose number varies.
	otherMemory      = measure{"memory of other processes, MiB", tolerance{10, 0.3}}
	otherDescriptors = measure{"descriptors of other processes", tolerance{40, 0.3}}
)

// sample measures all hosts, and adds the readings to a phase and to the file of samples.
func (s *soak) sample(p *phase) {
	var all []reading
	files := reading{host: "all", measure: inodes}
	for _, h := range s.Agents {
		own, count := s.readHost(h)
		all = slices.Concat(all, s.readProcesses(h), own)
		files.value += count
	}
	for _, r := range append(all, files) {
		r.value = math.Round(r.value*100) / 100
		p.add(r)
		_, err := fmt.Fprintf(s.samples, "%.0f\t%s\t%s\t%s\t%d\t%s\t%g\n",
			time.Since(s.began).Seconds(), p.name, r.host, r.process, r.pid, r.measure.name, r.value)
		check(s.t, err)
	}
	if *samplesPath != os.DevNull && s.rounds%profileEvery == 0 {
		s.saveHeap(s.Masters[0], "master", fmt.Sprintf("%s.heap.%d", strings.TrimSuffix(*samplesPath, ".tsv"), s.rounds))
	}
}

// ports has the port of each kind of daemon.
var ports = map[string]string{"master": ":5050", "agent": ":5051"}

// profileEvery is the number of rounds between two heap profiles.
const profileEvery = 10

// saveHeap writes a heap profile of a "master" or an "agent". The difference between two of them shows where a leak is.
func (s *soak) saveHeap(h *netns.Host, daemon, path string) {
	f, err := os.Create(path)
	check(s.t, err)
	defer f.Close()
	err = s.get(time.Minute, "https://"+h.IP+ports[daemon]+"/debug/pprof/heap", func(r io.Reader) error {
		_, err := io.Copy(f, r)
		return err
	})
	if err != nil {
		s.Logf("no heap profile: %v", err)
	}
}

// readProcesses measures a host's master, agent, containerd and reverse proxy. It adds up the others: shims, loggers and tasks.
func (s *soak) readProcesses(h *netns.Host) (readings []reading) {
	dirs, err := filepath.Glob(h.Path("/proc/[0-9]*"))
	check(s.t, err)
	var count, restMemory, restDescriptors float64
	for _, dir := range dirs {
		// A process that has just ended has none of these files, and counts as zero.
		commandLine, _ := os.ReadFile(dir + "/cmdline")
		status, _ := os.ReadFile(dir + "/status")
		open, _ := os.ReadDir(dir + "/fd")
		kib, _ := numberAfter(string(status), "RssAnon:")
		pid, _ := strconv.Atoi(filepath.Base(dir))
		add := func(process string, m measure, value float64) {
			readings = append(readings, reading{h.Name, process, pid, m, value})
		}
		count++
		argv := strings.Split(string(commandLine), "\x00")
		switch {
		case slices.Contains(argv, "--ip="+h.IP):
			metrics := s.metrics(h, argv[1])
			add(argv[1], memory, kib/1024)
			add(argv[1], heap, s.metric(metrics, "go_gc_heap_live_bytes")/(1<<20))
			add(argv[1], goroutines, s.metric(metrics, "go_goroutines"))
			add(argv[1], descriptors, float64(len(open)))
		case filepath.Base(argv[0]) == "containerd":
			add("containerd", memory, kib/1024)
			add("containerd", descriptors, float64(len(open)))
		case strings.Contains(string(commandLine), "https-proxy"):
			add("proxy", memory, kib/1024)
			add("proxy", descriptors, float64(len(open)))
		default:
			restMemory += kib / 1024
			restDescriptors += float64(len(open))
		}
	}
	for _, daemon := range []string{"master", "agent"} {
		if !slices.ContainsFunc(readings, func(r reading) bool { return r.process == daemon }) {
			s.t.Fatalf("%s runs no %s", h, daemon)
		}
	}
	return append(readings, reading{h.Name, "", 0, processes, count},
		reading{h.Name, "", 0, otherMemory, restMemory}, reading{h.Name, "", 0, otherDescriptors, restDescriptors})
}

// readHost measures what outlives the processes of a host, and counts the files on its disk.
func (s *soak) readHost(h *netns.Host) (_ []reading, files float64) {
	var fs syscall.Statfs_t
	check(s.t, syscall.Statfs(h.Path(h.Disk), &fs))
	countLines := func(path, word string) float64 {
		text, err := os.ReadFile(h.Path(path))
		check(s.t, err)
		return float64(strings.Count(string(text), word))
	}
	return []reading{
		{h.Name, "", 0, disk, float64(fs.Blocks-fs.Bfree) * float64(fs.Bsize) / (1 << 20)},
		{h.Name, "", 0, mounts, countLines("/proc/1/mounts", "\n")},
		{h.Name, "", 0, devices, countLines("/proc/1/net/dev", ":")},
	}, float64(fs.Files - fs.Ffree)
}

// metrics returns the text of the /metrics of a "master" or an "agent". It first asks for a heap profile, which makes the daemon
// collect its garbage. A quiet daemon does that only every two minutes, so a whole quarter would have two values of the live heap.
// It asks twice, because the idle buffers of a sync.Pool survive one collection.
func (s *soak) metrics(h *netns.Host, daemon string) (text string) {
	s.Until(h.Name+" serves its metrics", func() bool {
		var body strings.Builder
		read := func(path string, to io.Writer) bool {
			return s.get(10*time.Second, "https://"+h.IP+ports[daemon]+path, func(r io.Reader) error {
				_, err := io.Copy(to, r)
				return err
			}) == nil
		}
		for range 2 {
			if !read("/debug/pprof/heap", io.Discard) {
				return false
			}
		}
		ok := read("/metrics", &body)
		text = body.String()
		return ok
	})
	return text
}

func (s *soak) metric(metrics, name string) float64 {
	value, err := numberAfter(metrics, name)
	check(s.t, err)
	return value
}

// numberAfter returns the number in the line of text that begins with the word key.
func numberAfter(text, key string) (float64, error) {
	m := regexp.MustCompile(`(?m)^` + key + `\s+(\S+)`).FindStringSubmatch(text)
	if m == nil {
		return 0, fmt.Errorf("no line begins with %s", key)
	}
	return strconv.ParseFloat(m[1], 64)
}
