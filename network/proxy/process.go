package proxy

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/network/sidecar"
	"mezzo/network/wiring"
)

// kind leaves half of a large machine's CPUs to the tasks, even during a flood of handshakes. The proxy has the same CPU weight as
// all tasks together (see mezzo-tasks.service), so that busy tasks and borrowers can't take its half either.
var kind = sidecar.Kind{
	Command: "https-proxy", Description: "HTTPS proxy", User: wiring.ProxyUser, Procs: max(2, runtime.NumCPU()/2),
	Properties: []string{"CPUWeight=1000"},
}

// The descriptors of a process. The agent of a later release takes plainFD and secureFD from it, so these numbers must not change.
const (
	plainFD   = iota + sidecar.LinkFD + 1 // listens on port 80
	secureFD                              // listens on port 443
	controlFD                             // a bound unix socket, on which the process listens for its agent
	pathFD                                // the file of that socket; the process exits if it is deleted
	crashFD                               // gets the stack traces of a crash
)

// drainTimeout is how long a replaced process keeps its connections.
const drainTimeout = 15 * time.Minute

// init turns this process into a proxy if an agent started it as one; it then does not return.
func init() {
	if !kind.IsThisProcess() {
		return
	}
	p := &process{server: newServer(machineBudget())}
	kind.Begin(p.prepare)
	go p.watch()
	for { // one agent at a time, so that the last order of a killed agent can't overtake those of the next
		agent, err := p.control.Accept()
		if err != nil {
			time.Sleep(100 * time.Millisecond) // it may be out of descriptors
			continue
		}
		p.obey(agent)
		p.expectOrder(0)
		_ = agent.Close()
	}
}

// machineBudget allows an eighth of the machine's memory, within fixed bounds, and less if the limit on open files allows only a few
// connections. It leaves a quarter of that limit to idle connections to backends, and to those that are being closed.
func machineBudget() *budget {
	var machine unix.Sysinfo_t
	var files unix.Rlimit
	_, _ = unix.Sysinfo(&machine), unix.Getrlimit(unix.RLIMIT_NOFILE, &files) // they can't fail
	share := int64(uint64(machine.Totalram) * uint64(machine.Unit) / 8)       //nolint:unconvert // the type depends on the architecture
	maxFiles := int64(min(files.Cur, 1<<20))
	return newBudget(min(max(share, 128<<20), 4<<30, maxFiles/2*connectionCost), maxFiles-maxFiles/4)
}

// process is the state of the proxy's process.
type process struct {
	*server
	control, plain, secure net.Listener
	files                  [2]*os.File // plainFD and secureFD
	serving                bool        // it has begun to accept visitors; only obey uses it
	sockets                listeners   // the same descriptors
	ports                  sync.Mutex  // is held while the state of the listening sockets changes
}

func (p *process) prepare() (err error) {
	// The process that calls listen is the one that SO_PEERCRED names, which is how the next agent finds this process.
	if err := unix.Listen(controlFD, 64); err != nil {
		return os.NewSyscallError("listen", err)
	}
	p.files = [2]*os.File{os.NewFile(plainFD, "port 80"), os.NewFile(secureFD, "port 443")}
	p.sockets = listeners{plainFD, secureFD}
	var plainErr, secureErr error
	p.plain, plainErr = net.FileListener(p.files[0])
	p.secure, secureErr = net.FileListener(p.files[1])
	p.control, err = net.FileListener(os.NewFile(controlFD, "control"))
	_ = debug.SetCrashOutput(os.NewFile(crashFD, "crash"), debug.CrashOptions{}) // the proxy works without it
	debug.SetMemoryLimit(p.budget.limit + p.budget.limit/2)
	return errors.Join(err, plainErr, secureErr)
}

// obey applies an agent's orders until its connection ends.
func (p *process) obey(agent net.Conn) {
	orders, answers := json.NewDecoder(agent), json.NewEncoder(agent)
	for {
		var o order
		if orders.Decode(&o) != nil {
			return
		}
		result := p.apply(o)
		p.ports.Lock()
		p.setAside(false) // also in a new process, whose predecessor may have stepped aside
		switch {
		case o.Drain && !p.draining.Swap(true):
			_ = errors.Join(p.plain.Close(), p.secure.Close(), p.files[0].Close(), p.files[1].Close()) // the next process has copies
			time.AfterFunc(drainTimeout, func() { os.Exit(0) })
		case !p.serving && !o.Drain: // not earlier, or it would refuse visitors that the previous process can serve
			p.serving = true
			go p.watchAgent()
			go func() {
				if err := p.serve(patientListener{p.plain}, patientListener{p.secure}); !p.draining.Load() {
					panic(err)
				}
			}()
		}
		p.ports.Unlock()
		if answers.Encode(result) != nil {
			return
		}
	}
}

// watch ends the process when it is no longer needed.
func (p *process) watch() {
	wasDraining := false // a connection that was accepted just before the drain needs a moment to reach the budget
	for range time.Tick(time.Second) {
		var socket unix.Stat_t
		isDeleted := unix.Fstat(pathFD, &socket) == nil && socket.Nlink == 0
		if isDeleted || wasDraining && p.budget.files.Load() == 0 {
			os.Exit(0)
		}
		wasDraining = p.draining.Load()
	}
}
