package main

import "time"

// This file has two variants of the small machine, for `make platform-test`.

// selinux enforces Debian's policy.
var selinux = kind{
	name:        "selinux",
	size:        size{CPUs: 2, MemoryMiB: 1536},
	hardware:    smallHardware(board),
	kernel:      func(m machine) string { return small.kernel(m) + " security=selinux enforcing=1" },
	warmUp:      awaitDaemons,
	bootTimeout: 3 * time.Minute,
}

// arm64 has the CPU of many arm64 servers. It lacks pointer authentication, which is slow to emulate.
var arm64 = kind{
	name:        "arm64",
	size:        size{CPUs: 2, MemoryMiB: 1536},
	hardware:    smallHardware("virt,gic-version=3"),
	kernel:      func(m machine) string { return small.kernel(m) + " console=ttyAMA0" },
	warmUp:      awaitDaemons,
	bootTimeout: 3 * time.Minute,
	emulated:    &accel{Name: tcg.Name, CPU: "neoverse-n1", Kernel: "norandmaps init_on_alloc=0", Slow: 10},
}

var awaitDaemons = []string{"until systemctl -q is-active ssh; do sleep 1; done", "modprobe -a overlay veth bridge"}
